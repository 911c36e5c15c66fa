//! The settings of the link in one broker, and the names of services and of topics that go down.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::wire::{
    edge::{DOWN_PREFIX, DOWN_TO_ALL_PREFIX, is_label},
    own_topics::{OnLink, may_travel},
};
use tidemark_mirror::MirrorConfig;

use crate::{
    error::{Result, printable, refused},
    host::host_port,
    message::SERVICES_MAX,
    proxy::Proxy,
    token::Token,
};

/// The service that is a site's own log.
pub const KAFKA: &str = "kafka";
/// The site name of the core.
pub(crate) const CORE: &str = "core";

/// The settings of both roles.
#[derive(Debug, Clone)]
pub struct LinkConfig {
    /// The id of this broker.
    pub broker_id: i32,
    /// The number of voters with which the cluster is formed, some of which may not have registered yet.
    pub voters: usize,
    /// The addresses at which edges reach this broker. Without any, it accepts no edges.
    pub advertised: Vec<String>,
    /// The token with which this site joins a core.
    pub token: Option<Token>,
    /// The proxy on the way to the core. An invalid one from the environment matters only once the broker dials.
    pub proxy: Option<Result<Proxy>>,
    /// The time without a byte after which the connection to the core is given up.
    pub timeout: Duration,
    /// The services of this site.
    pub exposed: Exposed,
    /// The upward mirror, unless it takes all topics at full speed. Its prefix is empty, or the edge's name and a dot.
    pub mirror: Option<MirrorConfig>,
}

/// What a service leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Tcp(String, u16),
    Log { is_writable: bool },
}

/// The services that a site offers, by name.
#[derive(Debug, Clone, Default)]
pub struct Exposed(pub(crate) BTreeMap<String, Target>);

impl Exposed {
    /// Parses entries such as `hmi=127.0.0.1:8081`, `kafka` and `kafka=write`.
    ///
    /// # Errors
    /// An entry has another form, or repeats a name.
    pub fn parse(entries: &[String]) -> Result<Self> {
        let mut services = BTreeMap::new();
        for entry in entries {
            let lower = entry.to_ascii_lowercase();
            let (name, value) =
                lower.split_once('=').map_or((lower.as_str(), "read"), |(name, value)| (name.trim(), value.trim()));
            let target = match (name, value, host_port(value)) {
                (KAFKA, "read" | "write", _) => Target::Log { is_writable: value == "write" },
                (_, _, Some((host, port))) if name != KAFKA && is_label(name) => Target::Tcp(host.to_owned(), port),
                _ => {
                    return Err(refused(format!(
                        "`{entry}` is not kafka, kafka=write, or NAME=HOST:PORT with a name of small letters, digits and hyphens"
                    )));
                }
            };
            if services.insert(name.to_owned(), target).is_some() {
                return Err(refused(format!("the service {name} is given twice")));
            }
        }
        if services.len() > SERVICES_MAX {
            return Err(refused(format!("a site can offer at most {SERVICES_MAX} services")));
        }
        Ok(Self(services))
    }

    /// Returns the names.
    pub fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }
}

/// Splits `SITE/NAME` or `NAME`.
///
/// # Errors
/// The text has another form.
pub fn check_service(service: &str) -> Result<(Option<&str>, &str)> {
    let (site, name) = service.split_once('/').map_or((None, service), |(site, name)| (Some(site), name));
    if !site.is_none_or(is_label) || !is_label(name) {
        return Err(refused(format!(
            "`{}` is not a service; write SITE/NAME, such as plant-7/hmi",
            printable(service)
        )));
    } else if name == KAFKA && site.is_none_or(|site| site == CORE) {
        return Err(refused("the service kafka needs the name of an edge, as in plant-7/kafka"));
    }
    Ok((site, name))
}

/// Returns the name that a topic of the core has at an edge, if it goes there. `to.all.` stays in the name, so that a
/// regional site passes the topic on.
pub(crate) fn name_at_edge<'a>(edge: &str, topic: &'a str) -> Option<&'a str> {
    let name = match topic.starts_with(DOWN_TO_ALL_PREFIX) {
        true => topic,
        false => topic.strip_prefix(DOWN_PREFIX)?.strip_prefix(edge)?.strip_prefix('.')?,
    };
    Some(name).filter(|name| may_travel(name, OnLink::Down))
}
