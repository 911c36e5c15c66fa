//! Merges the settings file, the environment, `--set` and the other flags, with later sources taking precedence.

use std::path::PathBuf;

use tidemark_link::Proxy;

use super::command::Server;
use crate::{
    assembly::{MOSQUITTO_CONFIG, Settings},
    failure::Failure,
};

pub(super) fn gather(server: &Server) -> Result<Settings, Failure> {
    let has_mosquitto = server.mosquitto_config.is_some()
        || std::env::var_os("TIDEMARK_MQTT_MOSQUITTO_CONFIG").is_some_and(|path| !path.is_empty());
    let mounted = if server.container { super::mounted::file(server.config.as_deref(), has_mosquitto)? } else { None };
    let mut settings = Settings::read(server.config.as_deref().or(mounted.as_deref()), &[])?;
    if server.env || server.container {
        super::environment::read(&mut settings)?;
    }
    server.set.iter().for_each(|(key, value)| settings.set_from("--set", key, value));
    let mut flag = |key: &str, value: Option<String>| value.into_iter().for_each(|value| settings.set(key, &value));
    flag("listeners", server.listen.clone());
    flag("advertised.listeners", server.advertise.clone());
    flag("log.dirs", server.data.as_ref().map(|dir: &PathBuf| dir.to_string_lossy().into_owned()));
    flag("node.id", server.node_id.map(|id| id.to_string()));
    flag("tidemark.raft.listener", server.raft.clone());
    flag("controller.quorum.voters", server.voters.clone());
    flag("tidemark.http.listener", server.http.clone());
    flag("tidemark.http.listener", server.no_http.then(|| "none".to_owned()));
    flag("tidemark.remote.url", server.remote.clone());
    flag("tidemark.mirror.to", server.mirror_to.clone());
    flag("tidemark.mirror.topics", server.mirror_topics.clone());
    flag("tidemark.mirror.prefix", server.mirror_prefix.clone());
    flag("tidemark.mirror.to.config", server.mirror_to_config.clone());
    flag("tidemark.mirror.mode", server.mirror_mode.clone());
    flag("tidemark.mirror.bandwidth", server.mirror_bandwidth.clone());
    flag("tidemark.allow.plaintext", server.allow_plaintext.then(|| "true".to_owned()));
    flag("tidemark.mirror.own.state", server.mirror_own_state.then(|| "true".to_owned()));
    flag("tidemark.edge.listener", server.edge_listen.clone());
    flag("tidemark.edge.advertised", server.edge_advertise.clone());
    flag("tidemark.join.token", server.join.clone().filter(|token| !token.is_empty()));
    let read = |path: &PathBuf| {
        std::fs::read_to_string(path).map_err(|cause| Failure::new(format!("--join-file cannot be read: {cause}")))
    };
    flag(
        "tidemark.join.token",
        server
            .join_file
            .as_ref()
            .map(read)
            .transpose()?
            .map(|text| text.trim_start_matches('\u{feff}').trim().to_owned()),
    );
    flag("tidemark.join.managed", server.managed.then(|| "true".to_owned()));
    flag("tidemark.join.certificate", server.join_certificate.clone());
    flag(MOSQUITTO_CONFIG, server.mosquitto_config.clone());
    flag("tidemark.mqtt.sites", server.mqtt_sites.then(|| "true".to_owned()));
    flag("tidemark.join.proxy", server.join_proxy.clone());
    for (key, entries) in [
        ("tidemark.expose", &server.expose),
        ("tidemark.import", &server.import),
        ("tidemark.mqtt.listeners", &server.mqtt),
        ("tidemark.mqtt.map", &server.mqtt_map),
        ("tidemark.devices.mqtt.listeners", &server.device_mqtt),
        ("tidemark.devices.amqp.listeners", &server.device_amqp),
        ("tidemark.amqp.listeners", &server.amqp),
        ("tidemark.stomp.listeners", &server.stomp),
        ("tidemark.amqp.map", &server.amqp_map),
        ("tidemark.devices.http.listeners", &server.device_http),
    ] {
        flag(key, (!entries.is_empty()).then(|| entries.join(",")));
    }
    // An empty variable counts as unset, but an empty flag comes from a command that has failed to print a token.
    if server.join.as_deref() == Some("") && std::env::var_os("TIDEMARK_JOIN").is_none() {
        return Err(
            Failure::new("--join: the token is empty").next("`tidemark edge invite NAME` in the core prints one")
        );
    }
    let variable = |names: [&str; 2]| {
        names.into_iter().filter_map(|name| std::env::var(name).ok()).find(|value| !value.is_empty())
    };
    let exceptions = variable(["no_proxy", "NO_PROXY"]).unwrap_or_default();
    settings.proxy_of_environment = variable(["https_proxy", "HTTPS_PROXY"]).map(|url| Proxy::parse(&url, &exceptions));
    if server.container {
        super::container::complete(&mut settings);
        super::mounted::check_data(&settings, mounted.as_deref())?;
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        server: Server,
    }

    fn gathered(arguments: &[&str]) -> BTreeMap<String, String> {
        gather(&Line::parse_from([&["server"], arguments].concat()).server).unwrap().values
    }

    #[test]
    fn flags_win_over_set_and_set_over_the_file() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, b"node.id=1\nnum.partitions=2\nlog.dirs=/file\nbroker.rack=r\n").unwrap();
        let path = file.path().to_str().unwrap();
        let settings = gathered(&[
            "--config",
            path,
            "--set",
            "node.id=2",
            "--set",
            "num.partitions=3",
            "--node-id",
            "4",
            "--no-http",
        ]);
        let found = |key: &str| settings.get(key).map(String::as_str);
        assert_eq!((found("node.id"), found("num.partitions")), (Some("4"), Some("3")));
        assert_eq!((found("log.dirs"), found("broker.rack")), (Some("/file"), Some("r")));
        assert_eq!(found("tidemark.http.listener"), Some("none"));
    }

    #[test]
    fn each_declared_flag_sets_its_key() {
        for setting in tidemark_server::metadata::broker_config::ALL_BROKER_SETTINGS {
            let Some(flag) = setting.flag else { continue };
            let words = flag.split_once(' ').map_or(vec![flag], |(flag, _)| vec![flag, "1"]);
            assert_eq!(gathered(&words).into_keys().collect::<Vec<_>>(), [setting.name]);
        }
    }

    #[test]
    fn no_options_produce_no_settings() {
        assert_eq!(gathered(&[]), BTreeMap::new());
    }
}
