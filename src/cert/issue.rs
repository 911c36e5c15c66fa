//! `tidemark cert node`, `client` and `renew`: certificates from the CAs of an existing directory.

use std::path::PathBuf;

use clap::{Args, value_parser};
use serde_json::{Value, json};

use super::{
    CLIENT_FILE, Node, SERVER_FILE, Store,
    authority::COMMON_NAME_LEN_MAX,
    command::IssueOptions,
    manifest::{FIRST_PORT, Hosts},
};
use crate::{
    failure::Failure,
    output::{self, shell_word},
};

const NODE_EXAMPLES: &str = r#"Examples:
  tidemark cert node certs d.example
  tidemark cert node certs d.example,10.0.0.4 --id 7

With --json:
  {"broker":4,"config":"/certs/d.example/server.properties","ssl":"d.example:9094","sasl_ssl":"d.example:9095"}"#;

/// Creates the certificates and settings for another broker
#[derive(Debug, Args)]
#[command(after_help = NODE_EXAMPLES)]
pub(crate) struct AddNode {
    /// The directory that `cert init` created
    dir: PathBuf,
    /// The host name or IP address of the broker, optionally followed by aliases
    #[arg(value_name = "HOST[,ALIAS…]", value_parser = Hosts::parse)]
    hosts: Hosts,
    /// The broker's id [default: the next one]
    #[arg(long, value_name = "N", value_parser = value_parser!(i32).range(0..))]
    id: Option<i32>,
    /// The first of the broker's four ports [default: as for the first broker]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    first_port: Option<u16>,
    #[command(flatten)]
    options: IssueOptions,
}

impl AddNode {
    pub(super) fn run(self) -> Result<(), Failure> {
        let mut store = Store::open(&self.dir, self.options.days)?;
        usable_days(&store, self.options.days)?;
        let nodes = &store.manifest.nodes;
        let id = self.id.unwrap_or_else(|| nodes.iter().map(|node| node.id.saturating_add(1)).max().unwrap_or(1));
        if let Some(node) = nodes.iter().find(|node| node.id == id) {
            return Err(Failure::new(format!("broker {id} already has the folder {}", node.folder))
                .next("choose another --id, or replace its certificates with `tidemark cert renew`"));
        }
        let first_port = self.first_port.or(nodes.first().map(|node| node.ports.raft)).unwrap_or(FIRST_PORT);
        let node = store.manifest.plan_node(id, self.hosts, first_port)?;
        store.add_node(&node)?;
        if store.manifest.voters.is_empty() {
            output::note(
                "warning: the first broker ran alone; set controller.quorum.voters and listener.name.raft.* on both",
            );
        }
        let config = shell_word(&store.installed(&node).join(SERVER_FILE));
        let text = format!("created {}\n  next: tidemark server --config {config}", node_summary(&node));
        Ok(output::result(self.options.json, &node_object(&store, &node), &text)?)
    }
}

/// Returns for how many days new certificates work, and warns if their CA ends that early.
fn usable_days(store: &Store, wanted: u32) -> Result<u32, Failure> {
    let days = store.usable_days()?;
    // A new CA has lost a part of its first day.
    if days + 1 >= wanted {
        return Ok(wanted);
    }
    output::note(&format!(
        "warning: the CA expires in {days} days, and its certificates stop working then; `tidemark cert rotate --help` shows how to \
         replace it"
    ));
    Ok(days)
}

pub(super) fn node_object(store: &Store, node: &Node) -> Value {
    let config = store.dir.join(&node.folder).join(SERVER_FILE);
    json!({
        "broker": node.id,
        "config": config.exists().then(|| config.to_string_lossy()),
        "ssl": node.listener(node.ports.ssl),
        "sasl_ssl": node.listener(node.ports.sasl),
    })
}

pub(super) fn node_summary(Node { id, folder, ports, current_settings, .. }: &Node) -> String {
    if current_settings.has_security() {
        return format!("{folder}: the certificates of broker {id}");
    }
    format!("{folder}: broker {id}, with port {} for certificates and port {} for passwords", ports.ssl, ports.sasl)
}

const CLIENT_EXAMPLES: &str = r#"Examples:
  tidemark cert client certs billing
  tidemark acl allow CN=billing consume orders --group billing
  tidemark consume orders --client-config certs/billing/client.properties

With --json:
  {"principal":"User:CN=billing","config":"/certs/billing/client.properties"}"#;

/// Creates a client certificate and its client.properties
#[derive(Debug, Args)]
#[command(after_help = CLIENT_EXAMPLES)]
pub(crate) struct AddClient {
    /// The directory that `cert init` created
    dir: PathBuf,
    /// The client's name; ACLs and quotas refer to it as CN=NAME
    #[arg(value_parser = client_name)]
    name: String,
    /// The path that the folder will have on the client's machine [default: where it is created]
    #[arg(long, value_name = "DIR")]
    install_dir: Option<PathBuf>,
    #[command(flatten)]
    options: IssueOptions,
}

/// The name becomes a folder and a part of the principal, so it must need no escaping in either.
fn client_name(name: &str) -> Result<String, String> {
    let is_valid = name.starts_with(char::is_alphanumeric)
        && name.len() <= COMMON_NAME_LEN_MAX
        && name.chars().all(|next| next.is_alphanumeric() || "._-@".contains(next));
    let rule = "use up to 64 letters, digits and the characters . _ - @, and begin with a letter or digit";
    is_valid.then(|| name.to_owned()).ok_or_else(|| rule.to_owned())
}

impl AddClient {
    pub(super) fn run(self) -> Result<(), Failure> {
        let (mut store, name) = (Store::open(&self.dir, self.options.days)?, &self.name);
        usable_days(&store, self.options.days)?;
        if store.manifest.has_folder(name) || store.dir.join(name).exists() {
            return Err(Failure::new(format!("the name {name} is already used in {}", self.dir.display()))
                .next("choose another name, or replace the certificate with `tidemark cert renew`"));
        }
        store.add_client(name, self.install_dir.as_deref())?;
        let config = store.dir.join(name).join(CLIENT_FILE).display().to_string();
        let text = format!("created {config} for User:CN={name}\n  next: tidemark acl allow CN={name} consume TOPIC");
        Ok(output::result(
            self.options.json,
            &json!({ "principal": format!("User:CN={name}"), "config": config }),
            &text,
        )?)
    }
}

const RENEW_EXAMPLES: &str = r#"Examples:
  tidemark cert renew certs                         all brokers and clients
  tidemark cert renew certs a.example admin --days 90

With --json, a line per folder:
  {"renewed":"a.example","days":730}"#;

/// Replaces keys and certificates with new ones from the same CAs
///
/// Copy the new .pem files over the old ones; brokers load them without a restart. The old certificates stay valid
/// until they expire.
#[derive(Debug, Args)]
#[command(after_help = RENEW_EXAMPLES)]
pub(crate) struct Renew {
    /// The directory that `cert init` created
    dir: PathBuf,
    /// The folders of the brokers and clients to renew [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    options: IssueOptions,
}

impl Renew {
    pub(super) fn run(self) -> Result<(), Failure> {
        let IssueOptions { days, json } = self.options;
        let store = Store::open(&self.dir, days)?;
        let days = usable_days(&store, days)?;
        let known: Vec<String> = store.manifest.folders().cloned().collect();
        if let Some(unknown) = self.names.iter().find(|name| !known.contains(name)) {
            return Err(Failure::new(format!("{} has no broker or client named {unknown}", self.dir.display()))
                .next(format!("choose from: {}", known.join(", "))));
        }
        let names = if self.names.is_empty() { known } else { self.names };
        names.iter().try_for_each(|name| store.renew(name))?;
        for name in names {
            output::result(
                json,
                &json!({ "renewed": name, "days": days }),
                &format!("renewed {name} for {days} days"),
            )?;
        }
        Ok(())
    }
}
