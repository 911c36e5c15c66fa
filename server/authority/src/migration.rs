//! The `server.properties` that adds TLS to a running broker, in a way that keeps its clients and the other brokers
//! working, and the settings that it cannot take over.

use serde::Serialize;
use tidemark_storage::metadata::broker_config::split_listener_prefix;

use super::{
    ADMIN, Node,
    current::{CurrentSettings, Listener, items},
    templates::{AUTHORIZER, client_listeners, escape, peer_certificates},
};
use crate::address::{is_loopback, join};

const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const HTTP: &str = "tidemark.http.listener";
/// The new file has these keys further down, with additions.
const EXTENDED: [&str; 6] =
    ["listeners", "advertised.listeners", PROTOCOL_MAP, HTTP, "super.users", "tidemark.raft.tls"];

/// A setting of the running broker that the new file lacks.
#[derive(Debug, Serialize)]
pub struct NotCopied<'a> {
    pub key: &'a str,
    pub reason: &'static str,
}

pub fn not_copied(current: &CurrentSettings) -> Vec<NotCopied<'_>> {
    let known = current.values.iter().filter_map(|(key, value)| Some(NotCopied { key, reason: reason(key, value)? }));
    let unknown = NotCopied {
        key: "super.users and listener.name.*",
        reason: "this version of the broker does not report them; copy them from the current file, if it has any",
    };
    known.chain((!current.is_complete).then_some(unknown)).collect()
}

/// Returns why a setting is not copied.
fn reason(key: &str, value: &Option<String>) -> Option<&'static str> {
    let (listener, name) = split_listener_prefix(key);
    let is_security = name.starts_with("ssl.") || name.starts_with("sasl.") || name == "principal.builder.class";
    if is_security || matches!(listener, Some("ssl" | "sasl_ssl")) {
        Some("it has no effect without TLS or SASL, and could change the new listeners")
    } else if ["inter.broker.listener.name", "security.inter.broker.protocol"].contains(&key) {
        Some("Tidemark does not apply it, and tidemark.raft.tls secures the connections between brokers")
    } else if key == "config.providers" && value.as_ref().is_none_or(|names| !names.is_empty()) {
        Some("the new file has the values in place of placeholders; to keep them, copy config.providers.*, too")
    } else if value.is_none() {
        Some("the broker does not reveal its value; copy it from the current file")
    } else {
        None
    }
}

/// `dir` is the escaped path of the broker's folder on its own machine.
pub(super) fn server(node: &Node, dir: &str) -> String {
    let current = &node.current_settings;
    let mut text = "# The settings that the running broker reported.\n".to_owned();
    for (key, value) in &current.values {
        if let (Some(value), None, false) = (value, reason(key, value), EXTENDED.contains(&key.as_str())) {
            text += &format!("{key}={}\n", escape(value));
        }
    }
    for NotCopied { key, reason } in not_copied(current) {
        text += &format!("# Not copied: {key}: {reason}.\n");
    }
    let mut users: Vec<_> = current.get("super.users").split(';').map(str::trim).map(escape).collect();
    users.retain(|user| !user.is_empty() && user != "User:ANONYMOUS" && *user != format!("User:CN={ADMIN}"));
    text += &format!(
        "\n{}\n{}\n# To enable ACLs, uncomment the next line. Remove User:ANONYMOUS once all clients log in.\n\
         #{AUTHORIZER}\nsuper.users={}User:CN={ADMIN};User:ANONYMOUS\n",
        listeners(node, dir),
        http(current),
        users.iter().map(|user| format!("{user};")).collect::<String>(),
    );
    if !current.get("controller.quorum.voters").is_empty() {
        text += &format!(
            "\n{}# Change this to `required` once all brokers run with `accept`.\ntidemark.raft.tls=accept\n",
            peer_certificates(dir)
        );
    }
    text
}

/// Returns the current listeners together with the new ones.
fn listeners(node: &Node, dir: &str) -> String {
    let current = &node.current_settings;
    let list = |entries: Vec<Listener>| -> String {
        entries.iter().map(|own| escape(&format!("{}://{},", own.name, join(&own.host, own.port)))).collect()
    };
    let text = client_listeners(node, dir, &list(current.listeners()), &list(current.advertised()));
    let is_new = |pair: &str| ["SSL:", "SASL_SSL:"].iter().any(|name| pair.to_ascii_uppercase().starts_with(name));
    let map: String =
        items(current.get(PROTOCOL_MAP)).filter(|pair| !is_new(pair)).map(|pair| escape(pair) + ",").collect();
    if map.is_empty() { text } else { format!("{text}{PROTOCOL_MAP}={map}SSL:SSL,SASL_SSL:SASL_SSL\n") }
}

fn http(current: &CurrentSettings) -> String {
    const LOGIN: &str = "tidemark.http.login.required";
    let address = escape(current.get(HTTP));
    let scheme = if address.contains("://") || address == "none" { "" } else { "http://" };
    let mut text = format!(
        "# Write https:// once the HTTP clients are ready for it.\n{HTTP}={scheme}{address}\n\
         listener.name.http.ssl.client.auth=requested\n"
    );
    // Callers on other machines are admitted without a login only while all listeners are on loopback.
    let host = address.rsplit("://").next().and_then(|address| address.rsplit_once(':'));
    let is_public = host.is_some_and(|(host, _)| !is_loopback(host.trim_matches(['[', ']'])));
    let is_local = current.listeners().iter().all(|own| own.is_controller || is_loopback(&own.host));
    if is_public && is_local && ["", "auto"].contains(&current.get(LOGIN)) {
        text += &format!("# Remove the next line once all HTTP clients log in.\n{LOGIN}=false\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_callers_on_other_machines_keep_their_access() {
        for (listeners, address, needs_setting) in [
            ("127.0.0.1:9092", "0.0.0.0:8080", true),
            ("0.0.0.0:9092", "0.0.0.0:8080", false),
            ("127.0.0.1:9092", "http://[::1]:8080", false),
            ("127.0.0.1:9092", "none", false),
        ] {
            let values =
                [("listeners", listeners), (HTTP, address)].map(|(key, value)| (key.into(), Some(value.into())));
            let text = http(&CurrentSettings { values: values.into(), is_complete: true });
            assert_eq!(text.contains("login.required=false"), needs_setting, "{text}");
        }
    }
}
