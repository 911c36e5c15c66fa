//! `tidemark health`, the probe of an image that has neither a shell nor curl.

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::HttpEndpoint;

use crate::{connect, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark health
  tidemark health https://broker-1:8080 --ca certs/ca.pem

It asks for /ready?scope=broker. `tidemark cluster status --check` judges the whole cluster. With --json:
  {\"ready\":true}";

const LOCAL: &str = "http://127.0.0.1:8080";

/// Succeeds if one broker serves and has caught up
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Health {
    /// The broker's HTTP port
    #[arg(default_value = LOCAL)]
    url: String,
    /// The authority that has signed its certificate [default: those of the system]
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

impl Health {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if self.url == LOCAL && std::env::var_os("TIDEMARK_BOOTSTRAP").is_some() {
            output::note(&format!("this asks {LOCAL}, because TIDEMARK_BOOTSTRAP names no HTTP port"));
        }
        let unreachable = |cause| {
            Failure::new(cause)
                .next("name the URL of the broker's HTTP port; if that is right, the broker is down or frozen")
        };
        let endpoint = HttpEndpoint::new(&self.url, self.ca.as_deref()).map_err(unreachable)?;
        let (status, body) =
            connect::run(async { endpoint.get("/ready?scope=broker", 64 << 10).await.map_err(unreachable) })?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if body["ready"] != true {
            let cause = body["detail"]
                .as_str()
                .map_or_else(|| format!("the port answers with the status {status}"), str::to_owned);
            return Err(Failure::new(format!("the broker is not ready: {cause}")));
        }
        Ok(output::result(self.json, &json!({"ready": true}), "the broker is ready")?)
    }
}
