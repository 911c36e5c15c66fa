//! Reads the address of a link or of a message.

use std::sync::Arc;

use tidemark_query::position::Position;

use crate::fault::{INVALID, NOT_FOUND, Result, UNSUPPORTED};

pub(crate) const DIRECT: &str = "direct/";
pub(crate) const BROADCAST: &str = "broadcast/";
pub(crate) const REPLY: &str = "reply/";
/// This is also the limit for the name of a topic.
pub(crate) const NAME_BYTES_MAX: usize = 249;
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

/// A topic, and how a receiver wants to read it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub topic: String,
    /// What the prefix says, if there is one.
    pub is_topic: Option<bool>,
    pub group: Option<String>,
    pub from: Option<Position>,
    pub partition: Option<i32>,
}

/// The rules of `--amqp-map`, each with an address and what replaces it.
#[derive(Debug, Clone, Default)]
pub struct AddressRules(Vec<(String, String)>);

pub(crate) fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.chars().all(is_in_name) && !matches!(text, "." | "..")
}

/// Returns the name in `direct/NAME` or `broadcast/NAME`.
pub(crate) fn routed_name(address: &str) -> Option<&str> {
    address.strip_prefix(DIRECT).or(address.strip_prefix(BROADCAST))
}

impl AddressRules {
    /// Reads rules that are separated by commas.
    ///
    /// # Errors
    /// The text names the first invalid rule.
    pub fn parse(text: &str) -> std::result::Result<Self, String> {
        let rule = |rule: &str| {
            let (from, to) =
                rule.rsplit_once(char::is_whitespace).map(|(from, to)| (from.trim(), to)).unwrap_or_default();
            let sample = to.strip_suffix('*').map_or(to.to_owned(), |start| format!("{start}x"));
            if from.ends_with('*') != to.ends_with('*') || !is_name(routed_name(&sample).unwrap_or(&sample)) {
                return Err(format!(
                    "`{rule}` is not a rule; write 'ADDRESS TOPIC', or end both with *, as in 'jms/* jms.*'"
                ));
            }
            Ok((from.to_owned(), to.to_owned()))
        };
        text.split(',')
            .map(str::trim)
            .filter(|rule| !rule.is_empty())
            .map(rule)
            .collect::<std::result::Result<_, _>>()
            .map(Self)
    }

    fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|(from, to)| match from.strip_suffix('*') {
            None => (from == name).then(|| to.clone()),
            // The rule for all names leaves the broker's own addresses alone.
            Some(start) if name.contains(['*', '#', '>']) || (start.is_empty() && Address::own(name).is_some()) => None,
            Some(start) => Some(to.replace('*', &name.strip_prefix(start)?.replace(|c| !is_in_name(c), "."))),
        })
    }
}

impl Address {
    fn own(text: &str) -> Option<Self> {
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
        let (name, options) = text.split_once('?').unwrap_or((text, ""));
        let (name, group) = name.split_once("::").map_or((name, None), |(name, group)| (name, Some(group)));
        let mapped = rules.apply(name);
        match Self::own(mapped.as_deref().unwrap_or(text)) {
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
        let topic = mapped.unwrap_or_else(|| name.to_owned());
        UNSUPPORTED.unless(
            !topic.contains(['*', '#', '>']),
            "an address cannot have wildcards; use one topic with a selector",
        )?;
        if !is_name(&topic) {
            return Err(NOT_FOUND.because(format!(
                "`{topic:.100}` is not a topic's name, which has up to 249 letters, digits, '.', '_' and '-'; --amqp-map can rename it"
            )));
        }
        INVALID.unless(
            group.is_none_or(|group| (1..=1024).contains(&group.len())),
            "a queue's name must follow ::, in up to 1,024 bytes",
        )?;
        let mut stored = Stored { topic, is_topic, group: group.map(str::to_owned), ..Stored::default() };
        for (key, value) in form_urlencoded::parse(options.replace('+', "%2B").as_bytes()) {
            match &*key {
                "from" => stored.from = Some(value.parse().map_err(|cause| INVALID.because(cause))?),
                "partition" => {
                    stored.partition =
                        Some(value.parse().map_err(|_| INVALID.because("the partition must be a number"))?)
                }
                _ => {
                    return Err(
                        INVALID.because(format!("an address has the options from and partition, but not {key}"))
                    );
                }
            }
        }
        Ok(Self::Stored(stored))
    }
}

#[test]
fn rules_rename_addresses_that_are_not_topics() {
    let rules = AddressRules::parse("New Orders orders, rpc/* direct/*, event/* events.*, * *").unwrap();
    let plain = |text| Address::parse(text, &AddressRules::default());
    for (address, meant) in [
        ("/queue/New Orders::workers", "queue://orders::workers"),
        ("rpc/stock/7", "direct/stock.7"),
        ("event/acme", "events.acme"),
        ("telemetry/acme", "telemetry/acme"),
        ("a/b?from=2026-01-01T00:00:00+01:00", "a.b?from=2026-01-01T00:00:00%2B01:00"),
    ] {
        assert_eq!(Address::parse(address, &rules).unwrap(), plain(meant).unwrap());
    }
    assert!(["a/b", "news.#", "direct/", "t?form=0", "t::", "$cbs", ""].map(plain).iter().all(Result::is_err));
    assert!(["a", "a/* b", "a b/c"].iter().all(|rule| AddressRules::parse(rule).is_err()));
}
