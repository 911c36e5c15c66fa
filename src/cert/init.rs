//! `tidemark cert init`.

use std::path::{PathBuf, absolute};

use clap::{Args, value_parser};
use serde_json::json;

use super::{
    ADMIN, CLIENT_FILE, Manifest, Store,
    command::IssueOptions,
    instructions::describe,
    issue::node_object,
    manifest::{FIRST_PORT, Hosts},
    migration::{self, NotCopied},
    running,
};
use crate::{address, client_file::ClientFile, connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = r#"Examples:
  tidemark cert init certs --node localhost
  tidemark cert init certs --node a.example --node b.example --node c.example --install-dir /etc/tidemark
  tidemark cert init certs --node a.example,10.0.0.1      one broker that clients reach by two names
  tidemark cert init certs --bootstrap a.example:9092     for a cluster that already runs

With --json; `config`, `ssl` and `sasl_ssl` can be null for a broker that already has security settings:
  {"cluster_id":"…","admin":"/certs/admin/client.properties","nodes":[{"broker":1,"config":"/certs/a/server.properties","ssl":"a:9094","sasl_ssl":"a:9095","hosts":["a"],"not_copied":[{"key":"…","reason":"…"}]}]}"#;

/// Creates the CAs, certificates and settings for a secure cluster
///
/// Each broker gets a folder with its certificates and a server.properties. The folder `admin` holds the certificate of
/// the first super user.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Init {
    /// A new or empty directory
    dir: PathBuf,
    /// The host name or IP address of one broker, optionally followed by aliases; repeat it for each broker
    #[arg(long, value_name = "HOST[,ALIAS…]", value_parser = Hosts::parse, required_unless_present = "bootstrap")]
    node: Vec<Hosts>,
    /// Take the id, brokers and settings of the running cluster at this address
    #[arg(long, short, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port)]
    bootstrap: Vec<String>,
    /// The client settings for --bootstrap [default: the file in TIDEMARK_CLIENT_CONFIG]
    #[arg(long, value_name = "FILE", value_parser = ClientFile::read, requires = "bootstrap")]
    client_config: Option<ClientFile>,
    /// The path that each broker's folder will have on its machine [default: where it is created]
    #[arg(long, value_name = "DIR")]
    install_dir: Option<PathBuf>,
    /// The first of a broker's four ports: for other brokers, certificates, passwords and HTTPS
    #[arg(long, value_name = "PORT", default_value_t = FIRST_PORT, value_parser = value_parser!(u16).range(1..))]
    first_port: u16,
    #[command(flatten)]
    options: IssueOptions,
}

impl Init {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let install_dir = self.install_dir.as_ref().map(absolute).transpose()?;
        let (manifest, mut warnings) = self.plan().await?;
        let manifest = Manifest { install_dir, ..manifest };
        let store = Store::create(&self.dir, &manifest, self.options.days)?;
        let mut nodes = Vec::new();
        for node in &manifest.nodes {
            let current = &node.current_settings;
            let has_copy = !current.values.is_empty() && !current.has_security();
            let not_copied = if has_copy { migration::not_copied(current) } else { Vec::new() };
            let warning = |own: &NotCopied<'_>| format!("broker {}: not copied: {}: {}", node.id, own.key, own.reason);
            warnings.extend(not_copied.iter().map(warning));
            let mut object = node_object(&store, node);
            (object["hosts"], object["not_copied"]) = (json!(node.hosts), json!(not_copied));
            nodes.push(object);
        }
        let admin = store.dir.join(ADMIN).join(CLIENT_FILE);
        if manifest.nodes.iter().all(|node| node.listener(node.ports.ssl).is_none()) {
            warnings.push(format!("no broker has an SSL listener, so {} names no address", admin.display()));
        }
        let object = json!({ "cluster_id": manifest.cluster_id, "admin": admin.to_string_lossy(), "nodes": nodes });
        let printed = output::result(self.options.json, &object, &describe(&store, !self.bootstrap.is_empty()));
        warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
        Ok(printed?)
    }

    /// Returns the manifest, and warnings about it.
    async fn plan(&self) -> Result<(Manifest, Vec<String>), Failure> {
        if !self.bootstrap.is_empty() {
            // Without --bootstrap the variable is not read, because it may name a file that this command will write.
            let named = std::env::var("TIDEMARK_CLIENT_CONFIG").ok().filter(|_| self.client_config.is_none());
            let named = named.map(|path| ClientFile::read(&path)).transpose();
            let named = named.map_err(|cause| Failure::new(format!("TIDEMARK_CLIENT_CONFIG: {cause}")))?;
            let cluster = Bootstrap::of(self.bootstrap.clone()).with_file(self.client_config.clone().or(named));
            let admin = cluster.client().await?.admin();
            return running::manifest((&admin, &cluster.config()), &self.node, self.first_port).await;
        }
        let mut manifest = Manifest::new_cluster()?;
        for (id, hosts) in (1..).zip(&self.node) {
            manifest.nodes.push(manifest.plan_node(id, hosts.clone(), self.first_port)?);
        }
        manifest.choose_voters();
        Ok((manifest, Vec::new()))
    }
}
