//! `--container`: the defaults with which the settings for an image of Apache Kafka work unchanged.

use tidemark_server::metadata::CONTROLLER_ONLY;

use crate::assembly::{MOSQUITTO_CONFIG, Settings};

/// The port for other brokers, for a broker to which Kafka's settings give none.
const RAFT_PORT: u16 = 9192;

pub(super) fn complete(settings: &mut Settings) {
    let [listeners, advertised, voters, roles, controller, inner] = [
        "listeners",
        "advertised.listeners",
        "controller.quorum.voters",
        "process.roles",
        "controller.listener.names",
        "inter.broker.listener.name",
    ]
    .map(|key| settings.get(key).unwrap_or_default().to_owned());
    let id = settings.get("node.id").or(settings.get("broker.id")).unwrap_or("1").to_owned();
    if roles == "controller" {
        settings.set("listeners", &format!("{listeners},{CONTROLLER_ONLY}://127.0.0.1:0"));
        let map = settings.get("listener.security.protocol.map").unwrap_or_default();
        settings.set("listener.security.protocol.map", &format!("{CONTROLLER_ONLY}:PLAINTEXT,{map}"));
        settings.values.retain(|key, _| !["process.roles", "inter.broker.listener.name"].contains(&key.as_str()));
    }
    let has_directory = settings.get("log.dir").or(settings.get("log.dirs")).is_some();
    // A container that takes Mosquitto's place has no Kafka clients unless its settings say so.
    let is_mosquitto = settings.get(MOSQUITTO_CONFIG).is_some() && advertised.is_empty();
    let mut default = |key: &str, value: &str| {
        settings.values.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    };
    // The container's network decides who reaches these ports. HTTP and MQTT still need their own consent.
    default("tidemark.allow.plaintext.listeners", "true");
    if !has_directory {
        default("log.dirs", super::mounted::data_directory());
    }
    if listeners.is_empty() && !is_mosquitto {
        let advertised = if advertised.is_empty() { "PLAINTEXT://localhost:9092" } else { &advertised };
        default("advertised.listeners", advertised);
        default(
            "listeners",
            &entries(advertised).map(|[name, _, port]| format!("{name}://:{port}")).collect::<Vec<_>>().join(","),
        );
    }
    if !voters.is_empty() && !voters.split(',').any(|voter| voter.trim().starts_with(&format!("{id}@"))) {
        let own = entries(&listeners)
            .find(|[name, ..]| *name == controller)
            .map_or(RAFT_PORT.to_string(), |[.., port]| port.to_owned());
        let host = entries(&advertised)
            .find(|[name, ..]| inner.is_empty() || *name == inner)
            .map(|[_, host, _]| host.to_owned());
        let host = host
            .filter(|host| !host.is_empty())
            .unwrap_or_else(|| rustix::system::uname().nodename().to_string_lossy().into_owned());
        if settings.get("tidemark.raft.listener").is_none() {
            settings.set("tidemark.raft.listener", &format!(":{own}"));
            settings.values.entry("tidemark.raft.advertised".to_owned()).or_insert(format!("{host}:{own}"));
        }
    }
}

/// Returns the name, the host and the port of each listener.
fn entries(list: &str) -> impl Iterator<Item = [&str; 3]> {
    list.split(',').map(str::trim).filter_map(|entry| {
        let (name, address) = entry.split_once("://").unwrap_or(("PLAINTEXT", entry));
        address.rsplit_once(':').map(|(host, port)| [name, host, port])
    })
}
