//! The settings that a running broker has reported, and what they say about its listeners.

use std::collections::BTreeMap;

/// The settings of a running broker. They are empty for a new one.
#[derive(Debug, Clone, Default)]
pub struct CurrentSettings {
    /// The settings from its file and flags. `None` is a value that the broker does not reveal.
    pub values: BTreeMap<String, Option<String>>,
    /// Whether the broker's version reports `super.users` and the settings of single listeners.
    pub(super) is_complete: bool,
}

/// An entry of `listeners` or `advertised.listeners`.
#[derive(Debug)]
pub(super) struct Listener {
    /// The name in upper case.
    pub name: String,
    pub protocol: String,
    pub host: String,
    pub port: u16,
    pub is_controller: bool,
}

impl CurrentSettings {
    /// Returns a value, or an empty string.
    pub(super) fn get(&self, key: &str) -> &str {
        self.values.get(key).and_then(Option::as_deref).unwrap_or_default().trim()
    }

    pub(super) fn listeners(&self) -> Vec<Listener> {
        self.entries("listeners", "PLAINTEXT")
    }

    /// Returns the entries of `advertised.listeners`. One without a name belongs to the only listener.
    pub(super) fn advertised(&self) -> Vec<Listener> {
        let clients: Vec<_> = self.listeners().into_iter().filter(|listener| !listener.is_controller).collect();
        self.entries("advertised.listeners", if let [only] = &clients[..] { &only.name } else { "PLAINTEXT" })
    }

    /// Returns the addresses at which clients reach the listeners.
    pub(super) fn endpoints(&self) -> Vec<Listener> {
        let mut all = self.advertised();
        let others: Vec<_> =
            self.listeners().into_iter().filter(|own| all.iter().all(|other| other.name != own.name)).collect();
        all.extend(others);
        all.into_iter().filter(|listener| !listener.is_controller).collect()
    }

    /// Returns whether the broker already uses TLS, SASL or ACLs. It hides the passwords for them, so a generated
    /// `server.properties` could weaken it.
    pub fn has_security(&self) -> bool {
        let is_for_http = |key: &String| {
            key.strip_prefix("listener.name.http.").is_some_and(|rest| rest.contains("ssl.") || rest.contains("sasl."))
        };
        let is_taken = |own: &Listener| own.protocol != "PLAINTEXT" || ["SSL", "SASL_SSL"].contains(&&*own.name);
        self.listeners().iter().any(is_taken)
            || self.get("tidemark.http.listener").to_ascii_lowercase().starts_with("https:")
            || self.values.keys().any(is_for_http)
            || !["", "off"].contains(&&*self.get("tidemark.raft.tls").to_ascii_lowercase())
            || !self.get("authorizer.class.name").is_empty()
    }

    fn entries(&self, key: &str, default_name: &str) -> Vec<Listener> {
        let entry = |entry: &str| {
            let (name, address) = entry.split_once("://").unwrap_or((default_name, entry));
            let ((host, port), name) = (address.rsplit_once(':')?, name.to_ascii_uppercase());
            let mut controllers = items(self.get("controller.listener.names")).chain(["CONTROLLER"]);
            let is_controller = name != "PLAINTEXT" && controllers.any(|own| own.eq_ignore_ascii_case(&name));
            let mut map = items(self.get("listener.security.protocol.map")).filter_map(|pair| pair.split_once(':'));
            let protocol = map.find(|(own, _)| own.trim().eq_ignore_ascii_case(&name)).map(|(_, protocol)| protocol);
            let protocol = protocol.unwrap_or(if is_controller { "PLAINTEXT" } else { &name });
            let (protocol, host) = (protocol.trim().to_ascii_uppercase(), host.trim_matches(['[', ']']).to_owned());
            Some(Listener { name, protocol, host, port: port.parse().ok()?, is_controller })
        };
        items(self.get(key)).filter_map(entry).collect()
    }
}

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
