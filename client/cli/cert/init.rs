//! `tidemark cert init`.

use std::path::{PathBuf, absolute};

use clap::{Args, value_parser};
use serde_json::json;

use super::{
    ADMIN, CLIENT_FILE, Manifest, SERVER_FILE, Store,
    command::IssueOptions,
    issue::{node_object, node_summary},
    manifest::{FIRST_PORT, Hosts},
    running,
    store::{CA_DIR, EXAMPLE_FILE},
};
use crate::{
    address,
    client_file::ClientFile,
    connect::Bootstrap,
    failure::Failure,
    output::{self, shell_word},
};

const EXAMPLES: &str = r#"Examples:
  tidemark cert init certs --node localhost
  tidemark cert init certs --node a.example --node b.example --node c.example --install-dir /etc/tidemark
  tidemark cert init certs --node a.example,10.0.0.1      one broker that clients reach by two names
  tidemark cert init certs --bootstrap a.example:9092     for a cluster that already runs

With --json:
  {"cluster_id":"…","admin":"/certs/admin/client.properties","nodes":[{"broker":1,"config":"/certs/a/server.properties","ssl":"a:9094","sasl_ssl":"a:9095"}]}"#;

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
    /// The client settings for --bootstrap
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
        let manifest = Manifest { install_dir, ..self.plan().await? };
        let store = Store::create(&self.dir, &manifest, self.options.days)?;
        let nodes: Vec<_> = manifest.nodes.iter().map(|node| node_object(&store, node)).collect();
        let admin = store.dir.join(ADMIN).join(CLIENT_FILE);
        let object = json!({ "cluster_id": manifest.cluster_id, "admin": admin.to_string_lossy(), "nodes": nodes });
        Ok(output::result(self.options.json, &object, &self.instructions(&store))?)
    }

    async fn plan(&self) -> Result<Manifest, Failure> {
        if !self.bootstrap.is_empty() {
            let client = Bootstrap::of(self.bootstrap.clone()).with_file(self.client_config.clone()).client().await?;
            return running::manifest(&client.admin(), &self.node, self.first_port).await;
        }
        let mut manifest = Manifest::new_cluster()?;
        for (id, hosts) in (1..).zip(&self.node) {
            manifest.nodes.push(manifest.plan_node(id, hosts.clone(), self.first_port)?);
        }
        manifest.choose_voters();
        Ok(manifest)
    }

    fn instructions(&self, store: &Store) -> String {
        let nodes = &store.manifest.nodes;
        if nodes.iter().any(|node| node.has_security_settings()) {
            return format!(
                "Created certificates in {}.\nBrokers that already have security settings get no server.properties; keep their \
                 current files.\nMake all brokers and clients trust the new ca.pem and peer-ca.pem before you install a new \
                 certificate.",
                store.dir.display()
            );
        }
        let summaries: String = nodes.iter().map(|node| format!("  {}\n", node_summary(node))).collect();
        let start =
            |node| format!("  tidemark server --config {}\n", shell_word(&store.installed(node).join(SERVER_FILE)));
        let mut commands: Vec<_> = nodes.iter().map(start).collect();
        commands.dedup();
        let (action, last_step) = match self.bootstrap.is_empty() {
            true => ("start the broker", "  tidemark acl allow alice read orders"),
            false => (
                "restart one broker at a time",
                "\nPlain connections still work and ACLs are unchanged. The comments in server.properties give the next steps.",
            ),
        };
        format!(
            "Created {dir} for cluster {cluster_id}:
  {CA_DIR}: the keys that sign certificates; back them up and keep them off the brokers
{summaries}  {ADMIN}: the certificate of the super user
  {EXAMPLE_FILE}: client settings for users with a password

Copy each broker's folder to this path on its machine, check log.dirs, and {action}:
{commands}
Then add a user:
  export TIDEMARK_CLIENT_CONFIG={admin}
  tidemark user add alice
{last_step}",
            dir = store.dir.display(),
            cluster_id = store.manifest.cluster_id,
            commands = commands.concat(),
            admin = shell_word(&store.dir.join(ADMIN).join(CLIENT_FILE)),
        )
    }
}
