//! Reads the address of a link or of a message.

use std::sync::Arc;

use tidemark_query::position::Position;

use super::{
    AddressRules,
    names::{NAME_BYTES_MAX, escape, is_name, is_pattern},
    rules::Mapped,
};
use crate::fault::{INVALID, NOT_FOUND, Result, UNSUPPORTED};

const DIRECT: &str = "direct/";
pub(crate) const BROADCAST: &str = "broadcast/";
pub(crate) const REPLY: &str = "reply/";
/// The limit for a stored address, and for the name of its queue.
const ADDRESS_BYTES_MAX: usize = 1024;
/// The prefixes of other brokers, and whether each stands for a topic.
const PREFIXES: [(&str, bool); 6] = [
    ("/queue/", false),
    ("/queues/", false),
    ("queue://", false),
    ("/topic/", true),
    ("/topics/", true),
    ("topic://", true),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    Stored(Stored),
    /// The whole address with its prefix. Nothing is stored for it.
    Routed(Arc<str>),
    /// One of Hono's addresses for applications: its kind, the tenant, and the rest.
    Hono(&'static str, String, String),
}

/// A topic, and how a client wants to use it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    /// The address without its prefix, its queue and its options, after a rule that loses nothing of it.
    pub name: String,
    pub topic: String,
    pub naming: Naming,
    /// What the prefix or the client says, if anything.
    pub is_topic: Option<bool>,
    pub group: Option<String>,
    pub from: Option<Position>,
    pub partition: Option<i32>,
    /// After how long without a use the client wants a new queue to be deleted.
    pub unused_ms: Option<i64>,
}

/// How the topic follows from the name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Naming {
    #[default]
    Same,
    /// A rule has replaced characters, so another address may have taken the topic.
    Lossy,
    /// The topic has a digest of the name.
    Escaped,
    /// The name has wildcards, and there is no one topic.
    Pattern,
    /// The address stands for this topic or filter of MQTT. MQTT's rules give the topic, and perhaps a key.
    Mqtt { name: String, key: Option<String> },
}

/// Returns the name in `direct/NAME` or `broadcast/NAME`.
pub(crate) fn routed_name(address: &str) -> Option<&str> {
    address.strip_prefix(DIRECT).or(address.strip_prefix(BROADCAST))
}

impl Stored {
    fn named(name: &str, mapped: Option<Mapped>) -> Self {
        let (name, topic, naming) = match mapped {
            Some(Mapped::Mqtt(of_mqtt)) => (name.to_owned(), String::new(), Naming::Mqtt { name: of_mqtt, key: None }),
            Some(Mapped::Lossy(topic)) => (name.to_owned(), topic, Naming::Lossy),
            Some(Mapped::Exact(topic)) => (topic.clone(), topic, Naming::Same),
            None => (name.to_owned(), name.to_owned(), Naming::Same),
        };
        let mut stored = Self { name, topic, naming, ..Self::default() };
        match stored.naming {
            Naming::Mqtt { .. } => {}
            _ if is_pattern(&stored.name) => stored.naming = Naming::Pattern,
            _ if !is_name(&stored.topic) => stored.escape(),
            _ => {}
        }
        stored
    }

    pub fn escape(&mut self) {
        self.topic = escape(&self.name);
        self.naming = Naming::Escaped;
    }

    pub fn has_wildcards(&self) -> bool {
        match &self.naming {
            Naming::Mqtt { name, .. } => name.split('/').any(|level| matches!(level, "+" | "#")),
            other => *other == Naming::Pattern,
        }
    }

    /// Returns the share group of the address as a queue.
    pub fn queue(&self) -> &str {
        match (&self.group, &self.naming) {
            (Some(group), _) => group,
            (None, Naming::Same | Naming::Lossy) => &self.topic,
            (None, _) => &self.name,
        }
    }

    fn take_options(&mut self, options: &str) -> Result {
        for (key, value) in form_urlencoded::parse(options.replace('+', "%2B").as_bytes()) {
            match &*key {
                "from" => self.from = Some(value.parse().map_err(|cause| INVALID.because(cause))?),
                "partition" => {
                    self.partition = Some(value.parse().map_err(|_| INVALID.because("the partition must be a number"))?)
                }
                "auto-delete" => {
                    let is_asked: bool =
                        value.parse().map_err(|_| INVALID.because("auto-delete must be true or false"))?;
                    self.unused_ms = is_asked.then_some(0);
                }
                _ => {
                    let cause = format!("an address has the options from, partition and auto-delete, but not {key}");
                    return Err(INVALID.because(cause));
                }
            }
        }
        Ok(())
    }
}

impl Address {
    /// Returns what tells an operator which address this is.
    pub fn name(&self) -> &str {
        match self {
            Self::Stored(stored) => &stored.name,
            Self::Routed(address) => address,
            Self::Hono(kind, ..) => kind,
        }
    }

    pub(super) fn own(text: &str) -> Option<Self> {
        if routed_name(text).is_some() || text.starts_with(REPLY) {
            return Some(Self::Routed(text.into()));
        }
        let (first, rest) = text.split_once('/')?;
        let kind = ["telemetry", "event", "command", "command_response"].into_iter().find(|kind| *kind == first)?;
        let (tenant, rest) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Self::Hono(kind, tenant.to_owned(), rest.to_owned()))
    }

    pub fn parse(text: &str, rules: &AddressRules) -> Result<Self> {
        if matches!(text, "$cbs" | "/management" | "activemq.management") || text.ends_with("$management") {
            return Err(UNSUPPORTED.because(format!(
                "the broker has no node {text:.100}; manage it with the tidemark command, and log in with SASL PLAIN"
            )));
        }
        let prefixed =
            PREFIXES.iter().find_map(|(prefix, is_topic)| Some((text.strip_prefix(prefix)?, Some(*is_topic))));
        let (text, is_topic) = prefixed.unwrap_or((text, None));
        let with_options = text.split_once('?').filter(|(_, options)| options.is_empty() || options.contains('='));
        let (name, options) = with_options.unwrap_or((text, ""));
        let (name, group) = name.split_once("::").map_or((name, None), |(name, group)| (name, Some(group)));
        let mapped = rules.apply(name);
        let own = match &mapped {
            Some(Mapped::Exact(mapped) | Mapped::Lossy(mapped)) => Self::own(mapped),
            Some(Mapped::Mqtt(_)) => None,
            None => Self::own(text),
        };
        match own {
            Some(Self::Routed(address))
                if address.len() > NAME_BYTES_MAX || !routed_name(&address).is_none_or(is_name) =>
            {
                return Err(NOT_FOUND.because(
                    "such an address has up to 249 bytes, and its name has only letters, digits, '.', '_' and '-'",
                ));
            }
            Some(own) => return Ok(own),
            None => {}
        }
        let fits = |name: &str| (1..=ADDRESS_BYTES_MAX).contains(&name.len());
        NOT_FOUND.unless(fits(name), "an address has 1 to 1,024 bytes")?;
        INVALID.unless(group.is_none_or(fits), "a queue's name must follow ::, in up to 1,024 bytes")?;
        let mut stored = Stored { is_topic, group: group.map(str::to_owned), ..Stored::named(name, mapped) };
        stored.take_options(options)?;
        Ok(Self::Stored(stored))
    }
}

#[test]
fn rules_rename_addresses_that_are_not_topics() {
    let rules = AddressRules::parse("New Orders orders, rpc/* direct/*, event/* events.*, n.* mqtt:n/*, * *").unwrap();
    let plain = |text| Address::parse(text, &AddressRules::default());
    for (address, meant) in [
        ("/queue/New Orders::workers", "queue://orders::workers"),
        ("rpc/stock/7", "direct/stock.7"),
        ("event/acme", "events.acme"),
        ("event/#", "events.#"),
        ("telemetry/acme", "telemetry/acme"),
        ("a.b?from=2026-01-01T00:00:00+01:00", "a.b?from=2026-01-01T00:00:00%2B01:00"),
    ] {
        assert_eq!(Address::parse(address, &rules).unwrap(), plain(meant).unwrap());
    }
    let stored = |text| match Address::parse(text, &rules).unwrap() {
        Address::Stored(stored) => (stored.topic, stored.naming),
        other => panic!("{other:?}"),
    };
    assert_eq!(stored("a/b"), ("a.b".to_owned(), Naming::Lossy));
    assert_eq!(stored("n.*.t").1, Naming::Mqtt { name: "n/+/t".to_owned(), key: None });
    assert!(["direct/", "t?form=0", "t::", "$cbs", ""].map(plain).iter().all(Result::is_err));
    assert!(["a", "a/* b", "a b/c", "a mqtt:", "a mqtt:#"].iter().all(|rule| AddressRules::parse(rule).is_err()));
}
