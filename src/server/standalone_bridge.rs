//! `tidemark bridge`: runs the HTTP bridge without a broker, in front of any Kafka-compatible cluster.

use std::{io::Write, net::SocketAddr, path::PathBuf, sync::Arc};

use clap::Args;
use serde_json::json;
use tidemark_bridge_http::{Host, Logins, PassthroughLogins, serve_in};
use tidemark_client::ClientConfig;
use tidemark_server::{
    metrics::Registry,
    node::CertificateWatch,
    os::{descriptors, network::Listener},
    tasks::{self, TaskKind},
};

use super::command::runtime;
use crate::{
    assembly::{Settings, bound, http::CLIENT_ID, http_host},
    client_file::ClientFile,
    connect::{self, Bootstrap},
    failure::Failure,
    key_value::key_value,
    logging::{self, LogFormat},
    signals,
};

/// Kafka's default for `socket.request.max.bytes`. It bounds `tidemark.http.body.bytes.max`.
const REQUEST_BYTES_MAX: usize = 100 * 1024 * 1024;

const EXAMPLES: &str = "\
Examples:
  tidemark bridge --bootstrap kafka.example:9092      HTTP on 127.0.0.1:8080
  tidemark bridge --bootstrap kafka.example:9092 --set tidemark.http.rest.dialect=confluent
  tidemark bridge --client-config client.properties --http 0.0.0.0:8443 --set ssl.keystore.location=server.pem

The bridge takes the broker's tidemark.http.* settings, and serves HTTPS if it has ssl.* settings with a keystore. If \
--client-config has a SASL login, each caller logs in to the cluster with its own password (Basic) or token (Bearer).

Several bridges in front of one cluster need sticky sessions for consumer instances.

With --json, one line on stdout once clients can connect:
  {\"http\":\"127.0.0.1:8080\",\"tls\":false}";

/// Runs the HTTP bridge in front of any Kafka-compatible cluster, until Ctrl-C
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct StandaloneBridge {
    #[command(flatten)]
    cluster: Bootstrap,
    /// The address for HTTP clients; port 0 picks a free one [default: 127.0.0.1:8080]
    #[arg(long, alias = "listen", value_name = "HOST:PORT")]
    http: Option<String>,
    /// A properties file with the settings of the bridge
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// One setting, which overrides the file; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,
    /// Allow plain HTTP on an address that other machines can reach
    #[arg(long)]
    allow_plaintext: bool,
    /// Print the address as a JSON object
    #[arg(long)]
    json: bool,
    /// The format of the log on stderr
    #[arg(long, value_enum, default_value_t)]
    log_format: LogFormat,
    /// The log level: error, warn, info, debug or trace
    #[arg(long, value_name = "LEVEL", env = "TIDEMARK_LOG", default_value = "info")]
    log: String,
}

impl StandaloneBridge {
    pub(crate) fn run(self) -> Result<(), Failure> {
        logging::for_server(&self.log, self.log_format)?;
        runtime()?.block_on(self.serve())
    }

    async fn serve(self) -> Result<(), Failure> {
        let settings = Settings::read(self.config.as_deref(), &self.set)?.filled()?;
        descriptors::raise_limit();
        let (bridge, login_required) = settings.bridge(REQUEST_BYTES_MAX)?;
        let security = settings.standalone_bridge_security()?;
        let (address, has_tls) = self.address(&settings, security.http.tls.is_some())?;
        let machine = crate::clock::from_build_date();
        let mut client = self.cluster.config().with_environment(machine.environment());
        if client.client_id == ClientFile::default().config().client_id {
            CLIENT_ID.clone_into(&mut client.client_id);
        }
        let tls = security.http.tls.clone().filter(|_| has_tls).map(http_host::tls);
        let host = Host { tls, logins: logins(&client, login_required)?, peers: None };
        if has_tls {
            tracing::info!(
                "the bridge cannot pass client certificates on to the cluster, so they grant no permissions"
            );
        }
        let (Listener::Tcp(listener), address) = bound::open(Listener::bind, address, "HTTP", "--http")? else {
            return Err(Failure::new(format!("{address} is not a TCP address")));
        };
        let client = connect::reach(client, || None).await?;
        let registry = Registry::new();
        for watch in CertificateWatch::all(&security, &registry) {
            tasks::spawn(TaskKind::KeyReload, watch.start(machine.clock.clone()));
        }
        let mut stopped = signals::watch()?;
        let banner = if self.json {
            json!({"http": address.to_string(), "tls": has_tls}).to_string()
        } else {
            format!("listening http={address} tls={has_tls}")
        };
        // The bridge keeps running if stdout is closed.
        let _ = writeln!(std::io::stdout(), "{banner}");
        let shutdown = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
        serve_in(host, listener, client, bridge, Arc::new(move || registry.render()), shutdown)
            .await
            .map_err(Failure::new)
    }

    /// Returns the address to listen on, and whether it uses TLS.
    fn address(&self, settings: &Settings, has_keystore: bool) -> Result<(SocketAddr, bool), Failure> {
        let text = self
            .http
            .as_deref()
            .or(settings.get("tidemark.http.listener"))
            .unwrap_or("127.0.0.1:8080")
            .to_ascii_lowercase();
        let failure = |cause: &str| Failure::new(format!("cannot listen on {text}: {cause}"));
        let (has_tls, address) = match text.split_once("://") {
            Some(("https", _)) if !has_keystore => {
                return Err(failure("HTTPS needs a certificate").next("set ssl.keystore.location"));
            }
            Some((scheme @ ("https" | "http"), address)) => (scheme == "https", address.trim_end_matches('/')),
            _ => (has_keystore, text.as_str()),
        };
        let wrong = |cause: &str| failure(cause).next("use --http HOST:PORT");
        let (host, port) = address
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse().ok()?)))
            .ok_or_else(|| wrong("it has no port"))?;
        let address = tidemark_server::os::network::address_to_bind(host.trim_matches(['[', ']']), port)
            .map_err(|cause| wrong(&cause.to_string()))?;
        let allows_plaintext = self.allow_plaintext
            || settings.get("tidemark.allow.plaintext").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if !(has_tls || allows_plaintext || address.ip().is_loopback()) {
            return Err(failure("other machines could connect without encryption")
                .next("set ssl.keystore.location, or add --allow-plaintext"));
        }
        Ok((address, has_tls))
    }
}

/// Chooses how callers log in. They get the bridge's own identity only if the operator has asked for that.
fn logins(client: &ClientConfig, login_required: Option<bool>) -> Result<Option<Arc<dyn Logins>>, Failure> {
    let security = client.security();
    let has_identity = security.login().is_some() || security.has_certificate();
    let login_required = login_required.unwrap_or(has_identity);
    if has_identity && !login_required {
        tracing::warn!("requests without credentials have all permissions of the identity in --client-config");
    }
    match security.login() {
        Some(_) => Ok(Some(Arc::new(PassthroughLogins::new(client.clone(), !login_required).map_err(Failure::new)?))),
        None if login_required => Err(Failure::new("callers cannot log in, because the bridge does not connect to a SASL listener").next(
            "use a --client-config with SASL, or give every caller the permissions of the bridge with --set tidemark.http.login.required=false",
        )),
        None => Ok(None),
    }
}
