//! `tidemark mqtt bridge`. Its options become the lines of Mosquitto's `connection` block, which the broker checks.

use std::{path::PathBuf, time::Duration};

use clap::{ArgGroup, Args, Subcommand};
use serde_json::Value;
use tidemark_client::wire::mqtt::{ADD_BRIDGE, REMOVE_BRIDGE};
use tidemark_operations::mqtt;
use tokio::time::{Instant, sleep};

use super::command::{Target, check_complete, items};
use crate::{
    failure::Failure,
    key_value::key_value,
    output::{self, cell},
    user::read_password,
};

const CONNECT_WAIT: Duration = Duration::from_secs(10);
const CREATE: &str = "\
Examples:
  tidemark mqtt bridge create old 127.0.0.1:1883 --both '#'
  tidemark mqtt bridge create cloud mqtts://mqtt.example --out 'tele/#' --remote-prefix plant-7/ --user p7
  tidemark mqtt bridge create old 127.0.0.1 --in '#' --set keepalive_interval=20

A bridge with the same name is replaced, and keeps its backlog. One that cannot connect is stored all the same, and \
keeps trying; the exit code is 1 then.

With --json, the line of `tidemark mqtt bridge list`:
  {\"bridge\":\"old\",\"state\":\"connected\",\"problem\":null,\"broker\":1,\"from_file\":false,\"client_id\":\"old-5f3a9c01\",\
\"addresses\":[\"127.0.0.1:1883\"],\"topics\":[{\"direction\":\"both\",\"local\":\"#\",\"remote\":\"#\",\"qos\":1}]}";
const LIST: &str = "\
Examples:
  tidemark mqtt bridge list

`tidemark mqtt clients NAME` shows a bridge's backlog.

With --json, a line per bridge:
  {\"bridge\":\"old\",\"state\":\"connected\",\"problem\":null,\"broker\":1,\"from_file\":false,\"client_id\":\"old-5f3a9c01\",\
\"addresses\":[\"127.0.0.1:1883\"],\"topics\":[{\"direction\":\"both\",\"local\":\"#\",\"remote\":\"#\",\"qos\":1}]}";
const DELETE: &str = "\
Examples:
  tidemark mqtt bridge delete old

Its backlog is not sent any more, but stays in the log.

With --json:
  {\"bridge\":\"old\"}";

#[derive(Debug, Subcommand)]
pub(crate) enum BridgeCommand {
    /// Connects the cluster to another MQTT broker; messages for it wait in the log during an outage
    #[command(after_help = CREATE)]
    Create(Box<Create>),
    /// Lists the bridges with their states
    #[command(after_help = LIST)]
    List(Target),
    /// Deletes a bridge, and its session at the other broker
    #[command(after_help = DELETE)]
    Delete {
        /// The bridge's name
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// A name for the bridge
    name: String,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("filters").required(true).multiple(true)))]
pub(crate) struct Connection {
    /// The other broker as HOST[:PORT]; mqtts:// before it uses TLS
    address: String,
    /// Send the messages that match this filter; may be repeated
    #[arg(long, value_name = "FILTER", group = "filters")]
    out: Vec<String>,
    /// Receive the messages that match this filter; may be repeated
    #[arg(long = "in", value_name = "FILTER", group = "filters")]
    inward: Vec<String>,
    /// Do both; may be repeated
    #[arg(long, value_name = "FILTER", group = "filters")]
    both: Vec<String>,
    /// The highest QoS; with 0, only retained messages wait during an outage
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// The text before each filter at this broker
    #[arg(long, value_name = "PREFIX", value_parser = word)]
    local_prefix: Option<String>,
    /// The text before each filter at the other broker
    #[arg(long, value_name = "PREFIX", value_parser = word)]
    remote_prefix: Option<String>,
    /// The client id at the other broker [default: the name, and a number for this cluster]
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The user at the other broker; the password comes from a prompt or from stdin
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Read the password from this file
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// The other broker's CA, in a file that every broker has [default: those of the system]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The bridge's own certificate, in a file that every broker has
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Its key [default: the file of --cert]
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Any other key of Mosquitto's `connection` block; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,
}

fn word(text: &str) -> Result<String, &'static str> {
    let is_word = !text.is_empty() && !text.contains(|one: char| one.is_whitespace() || one == '#');
    is_word.then(|| text.to_owned()).ok_or("a prefix cannot be empty, or have a space or a wildcard")
}

impl BridgeCommand {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(add) => add.run().await,
            Self::List(target) => {
                let listed = mqtt::bridges(&target.admin().await?).await?;
                if items(&listed["bridges"]).is_empty() {
                    output::note("There are no bridges. `tidemark mqtt bridge create` adds one.");
                }
                print(target.json, items(&listed["bridges"])).and_then(|()| check_complete(&listed))
            }
            Self::Delete { name, target } => Ok(output::result(
                target.json,
                &target.ask(REMOVE_BRIDGE, &name, "").await?,
                &format!("bridge {name} removed"),
            )?),
        }
    }
}

fn print(as_json: bool, bridges: &[Value]) -> Result<(), Failure> {
    let row = |one: &Value| {
        let topics: Vec<_> = items(&one["topics"])
            .iter()
            .map(|topic| format!("{} {}", cell(&topic["direction"]), cell(&topic["local"])))
            .collect();
        (
            one.clone(),
            [
                cell(&one["bridge"]),
                cell(&one["state"]),
                cell(&one["addresses"]),
                topics.join(", "),
                cell(&one["problem"]),
            ],
        )
    };
    Ok(output::list(as_json, ["BRIDGE", "STATE", "ADDRESS", "TOPICS", "PROBLEM"], bridges.iter().map(row))?)
}

impl Create {
    async fn run(mut self) -> Result<(), Failure> {
        let own = &mut self.connection;
        for path in [&mut own.ca, &mut own.cert, &mut own.key].into_iter().flatten() {
            *path = std::path::absolute(&*path)?;
        }
        let password = own.user.as_ref().map(|user| read_password(user, own.password_file.as_deref())).transpose()?;
        self.target.ask(ADD_BRIDGE, &self.name, &own.block(password.as_ref().map(|own| own.expose()))?).await?;
        let inward = [&own.inward[..], &own.both].concat();
        let mut pairs = inward.iter().flat_map(|one| inward.iter().map(move |other| (one, other)));
        if let Some((one, other)) = pairs.find(|(one, other)| one < other && tidemark_mqtt::overlap(one, other)) {
            output::note(&format!(
                "warning: the other broker may send a message twice if it matches both {one} and {other}"
            ));
        }
        let (admin, began) = (self.target.admin().await?, Instant::now());
        let own = loop {
            let listed = mqtt::bridges(&admin).await?;
            let own =
                items(&listed["bridges"]).iter().find(|one| one["bridge"] == *self.name).cloned().unwrap_or_default();
            if own["state"] == "connected" || own["problem"].is_string() || began.elapsed() > CONNECT_WAIT {
                break own;
            }
            sleep(Duration::from_millis(100)).await;
        };
        let works = own["problem"].is_null() && (own["state"] == "connected" || own["state"] == "catching-up");
        print(self.target.json, &[own])?;
        works.then_some(()).ok_or_else(|| {
            Failure::new(format!("the bridge {} is stored, but does not work yet", self.name))
                .next("it keeps trying; to correct it, run this command again")
        })
    }
}

impl Connection {
    pub(crate) fn block(&self, password: Option<&str>) -> Result<String, Failure> {
        let has_files = self.ca.is_some() || self.cert.is_some();
        let (has_tls, address) = match self.address.split_once("://") {
            None => (has_files, &*self.address),
            Some(("mqtts" | "ssl", address)) => (true, address),
            Some(("mqtt" | "tcp", address)) if !has_files => (false, address),
            _ => {
                return Err(Failure::new(
                    "the address has another scheme than mqtts://, or mqtt:// together with certificates",
                ));
            }
        };
        let (address, mut lines) = (address.trim_end_matches('/'), Vec::new());
        let lacks_port = !address.contains(':') || address.ends_with(']');
        let mut add = |key: &'static str, value: Option<&str>| lines.extend(value.map(|value| (key, value.to_owned())));
        add("address", Some(&[address, if has_tls && lacks_port { ":8883" } else { "" }].concat()));
        add("bridge_protocol_version", Some("auto"));
        // Cloud services disconnect a client that publishes below $SYS.
        add("notifications_local_only", Some("true"));
        add("bridge_tls_use_os_certs", (has_tls && self.ca.is_none()).then_some("true"));
        add("remote_clientid", self.client_id.as_deref());
        add("remote_username", self.user.as_deref());
        add("remote_password", password);
        for (key, path) in [
            ("bridge_cafile", self.ca.as_ref()),
            ("bridge_certfile", self.cert.as_ref()),
            ("bridge_keyfile", self.key.as_ref().or(self.cert.as_ref())),
        ] {
            add(key, path.map(|path| path.display().to_string()).as_deref());
        }
        let [local, remote] =
            [&self.local_prefix, &self.remote_prefix].map(|prefix| prefix.as_deref().unwrap_or("\"\""));
        for (direction, filters) in [("out", &self.out), ("in", &self.inward), ("both", &self.both)] {
            for filter in filters {
                if filter.contains('"') || !tidemark_mqtt::is_filter(filter) {
                    return Err(Failure::new(format!(
                        "--{direction} {filter}: the filter is empty, or has a misplaced wildcard or a double quote"
                    )));
                }
                add("topic", Some(&format!("\"{filter}\" {direction} {} {local} {remote}", self.qos)));
            }
        }
        lines.retain(|(key, _)| *key == "topic" || self.set.iter().all(|(own, _)| own != key));
        let all =
            lines.iter().map(|(key, value)| (*key, value)).chain(self.set.iter().map(|(key, value)| (&**key, value)));
        all.map(|(key, value)| match format!("{key} {value}") {
            line if line.contains(char::is_control) || value.trim() != value => {
                Err(Failure::new(format!("the value for {key} has a control character, or a space at one of its ends")))
            }
            line => Ok(line + "\n"),
        })
        .collect()
    }
}
