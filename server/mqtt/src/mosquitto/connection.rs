//! A `connection` block. The bridges of `tidemark mqtt bridge create` are stored in the same form.

use std::{collections::BTreeMap, fmt, time::Duration};

use tidemark_client::{Security, TlsOptions};

use super::{
    file::{self, Class, Line, Section, Sections},
    listener::{keystore, truststore},
};
use crate::{name, packet::Version, policy::BridgeTopic};

/// A name or a password must fit into a field of CONNECT.
const VALUE_BYTES_MAX: usize = 32 << 10;

/// A bridge to another MQTT broker.
pub struct BridgeConfig {
    pub(crate) name: String,
    pub(crate) addresses: Vec<String>,
    pub(crate) security: Security,
    /// The versions to try in order, each with whether CONNECT says that it comes from a bridge.
    pub(crate) versions: Vec<(Version, bool)>,
    pub(crate) client_id: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) is_clean: bool,
    pub(crate) is_locally_clean: bool,
    pub(crate) session_expiry_s: u32,
    pub(crate) keep_alive_s: u16,
    pub(crate) receive_max: u16,
    pub(crate) packet_bytes_max: u32,
    pub(crate) sends_retained: bool,
    pub(crate) queues_qos0: bool,
    pub(crate) window: Option<usize>,
    pub(crate) topics: Vec<BridgeTopic>,
    pub(crate) notifies_locally: bool,
    pub(crate) notifies_remotely: bool,
    pub(crate) notification_name: Option<String>,
    /// The first and the longest pause between two attempts to connect.
    pub(crate) pauses: [Duration; 2],
}

impl fmt::Debug for BridgeConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BridgeConfig").field("name", &self.name).finish_non_exhaustive()
    }
}

impl BridgeConfig {
    /// Reads the lines that follow `connection NAME`.
    pub(crate) fn parse(name: &str, block: &str) -> Result<Self, String> {
        let lines = file::parse(&"the bridge", &format!("connection {name}\n{block}"));
        let sections = Sections::of(&lines);
        let bridge = sections.bridges.first().and_then(|own| Self::of(own, &sections.global));
        match lines.iter().map(Line::finding).filter(|one| one.class != Class::Applied).max_by_key(|one| one.class) {
            Some(finding) => Err(format!("`{}` is not applied: {}", finding.key, finding.note)),
            None => bridge.filter(|bridge| bridge.name == name).ok_or_else(|| "the name must be one word".to_owned()),
        }
    }

    /// Returns the filters and the QoS of the subscriptions at the other broker, which may send a copy for each that matches.
    pub(crate) fn remote_subscriptions(&self) -> BTreeMap<&str, u8> {
        let all = self.topics.iter().filter(|topic| topic.comes_in).map(|topic| (&*topic.filters[1], topic.qos));
        all.clone()
            .filter(|own| !all.clone().any(|other| other != *own && other.1 >= own.1 && name::covers(other.0, own.0)))
            .collect()
    }

    pub(super) fn of(own: &Section<'_>, global: &Section<'_>) -> Option<Self> {
        let first = own.line("connection")?;
        for line in own.0.iter().filter(|line| line.value.len() > VALUE_BYTES_MAX) {
            line.mark(Class::Refused, "the value has more than 32 KiB");
        }
        if !own.has("address") || !own.has("topic") {
            first.mark(Class::Refused, "a bridge needs an `address` and a `topic`");
        }
        let (is_clean, notifies) = (own.is_set("cleansession"), own.flag("notifications") != Some(false));
        let expiry_s = own.number("bridge_session_expiry_interval", 0..=u32::MAX.into());
        let notification_name = own.line("notification_topic").and_then(|line| match name::is_name(&line.value) {
            true => Some(line.value.clone()),
            false => line.refuse("the topic must not have a wildcard"),
        });
        Some(Self {
            name: first.value.split_whitespace().next()?.to_owned(),
            addresses: own.line("address").and_then(addresses).unwrap_or_default(),
            security: security(own, first).unwrap_or_default(),
            versions: versions(own),
            client_id: own.text("remote_clientid"),
            user: own.text("remote_username"),
            password: own.has("remote_username").then(|| own.text("remote_password")).flatten(),
            is_locally_clean: own.flag("local_cleansession").unwrap_or(is_clean),
            session_expiry_s: expiry_s.unwrap_or(if is_clean { 0 } else { u32::MAX }),
            keep_alive_s: own.number("keepalive_interval", 0..=65_535).unwrap_or(60).max(5),
            receive_max: own.number("bridge_receive_maximum", 1..=65_535).unwrap_or(u16::MAX),
            packet_bytes_max: own
                .number("bridge_max_packet_size", 0..=u32::MAX.into())
                .filter(|max| *max > 0)
                .unwrap_or(u32::MAX),
            sends_retained: own.flag("bridge_outgoing_retain") != Some(false),
            // The other broker probably has the same limit, or else Mosquitto's default.
            window: global.number("max_inflight_messages", 0..=65_535).filter(|count| *count > 0),
            queues_qos0: global.is_set("queue_qos0_messages"),
            topics: own
                .all("topic")
                .filter_map(|line| topic(&line.value).map_or_else(|cause| line.refuse(cause), Some))
                .collect(),
            notifies_locally: notifies,
            notifies_remotely: !own.is_set("notifications_local_only") && notifies,
            pauses: own.line("restart_timeout").and_then(pauses).unwrap_or([1, 15]).map(Duration::from_secs),
            notification_name,
            is_clean,
        })
    }
}

fn addresses(line: &Line) -> Option<Vec<String>> {
    let address = |text: &str| {
        let (host, port) = text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, "1883"));
        let (host, port) = (host.trim_matches(['[', ']']), port.parse::<std::num::NonZeroU16>().ok()?);
        let is_host = !host.is_empty() && !host.contains(['/', '@', ',']);
        is_host.then(|| if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    };
    let all: Option<Vec<_>> =
        line.value.split_whitespace().take_while(|word| !word.starts_with('#')).map(address).collect();
    all.filter(|all| !all.is_empty()).or_else(|| line.refuse("an address must have the form HOST or HOST:PORT"))
}

fn pauses(line: &Line) -> Option<[u64; 2]> {
    let first = line.number::<u64>(0..=86_400)?.max(1);
    Some([
        first,
        line.value.split_whitespace().nth(1).and_then(|word| word.parse().ok()).unwrap_or(0).clamp(first, 86_400),
    ])
}

/// `auto` is Tidemark's own value.
fn versions(own: &Section<'_>) -> Vec<(Version, bool)> {
    let mut all = match own.choice("bridge_protocol_version", &["mqttv31", "mqttv311", "mqttv50", "auto"]) {
        Some("mqttv31") => vec![(Version::V31, true), (Version::V31, false)],
        Some("mqttv50") => vec![(Version::V5, false)],
        Some("auto") => vec![(Version::V5, false), (Version::V311, true), (Version::V311, false)],
        _ => vec![(Version::V311, true), (Version::V311, false)],
    };
    let tries_private = own.flag("try_private") != Some(false);
    all.retain(|(_, is_private)| tries_private || !is_private);
    all
}

fn security(own: &Section<'_>, first: &Line) -> Option<Security> {
    let (truststore, keystore) = (truststore(own, "bridge_"), keystore(own, "bridge_"));
    if truststore.is_none() && !own.is_set("bridge_tls_use_os_certs") {
        return own
            .line("bridge_certfile")?
            .refuse("without `bridge_cafile` or `bridge_capath`, the bridge would not use TLS");
    }
    let options = TlsOptions {
        truststore_name: "bridge_cafile".to_owned(),
        ignores_host: own.is_set("bridge_insecure"),
        needs_tls13: own.needs_tls13("bridge_tls_version"),
        alpn: own.text("bridge_alpn"),
        truststore,
        keystore,
    };
    Security::of_tls(options).map_or_else(|cause| first.refuse(cause), Some)
}

/// Reads `PATTERN [DIRECTION [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]`.
fn topic(text: &str) -> Result<BridgeTopic, &'static str> {
    let quoted = text.strip_prefix('"').and_then(|rest| rest.split_once('"'));
    let (pattern, rest) = quoted.or(text.split_once([' ', '\t'])).unwrap_or((text, ""));
    let mut words = rest.split_whitespace().take_while(|word| !word.starts_with('#'));
    let (goes_out, comes_in) = match &*words.next().unwrap_or("out").to_ascii_lowercase() {
        "out" => (true, false),
        "in" => (false, true),
        "both" => (true, true),
        _ => return Err("the direction must be out, in or both"),
    };
    let qos = words.next().unwrap_or("0").parse().ok().filter(|qos| *qos <= 2).ok_or("the QoS must be 0, 1 or 2")?;
    let prefixes =
        [words.next(), words.next()].map(|word| word.filter(|word| *word != "\"\"").unwrap_or_default().to_owned());
    let filters = prefixes.clone().map(|prefix| prefix + pattern);
    let is_valid = |filter: &String| {
        name::text(filter.as_bytes()).is_some_and(name::is_filter) && name::check_filter_size(filter).is_ok()
    };
    if prefixes.iter().any(|prefix| prefix.contains(['+', '#'])) || !filters.iter().all(is_valid) {
        return Err("each prefix must give a valid filter with the pattern, so it usually ends with a slash");
    }
    Ok(BridgeTopic { filters, prefixes, goes_out, comes_in, qos })
}
