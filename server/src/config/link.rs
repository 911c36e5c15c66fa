//! Reads the settings of the edge link. The program that assembles the process checks their meaning and runs the link.

use std::{net::SocketAddr, time::Duration};

use tidemark_wire::Secret;

use super::{ConfigError, Settings, address::plain_host_port};

const LISTENER: &str = "tidemark.edge.listener";
const ADVERTISED: &str = "tidemark.edge.advertised";
const IMPORT: &str = "tidemark.import";

/// `tidemark.edge.*`, `tidemark.join.*` and the services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkSettings {
    /// Where edges connect, if this broker is part of a core.
    pub listener: Option<SocketAddr>,
    /// The hosts and ports that edges are given, if they differ from the listener.
    pub advertised: Vec<(String, u16)>,
    /// The token of an invitation.
    pub token: Option<Secret>,
    /// The URL of an HTTP proxy, which may contain a password.
    pub proxy: Option<Secret>,
    /// The time without a byte after which the connection to the core is given up.
    pub timeout: Duration,
    /// Whether the copies of the link continue when their sources begin again.
    pub continues_copies: bool,
    /// Whether the core may configure this site.
    pub is_managed: bool,
    /// Whether the mirrors compress what they send.
    pub compresses: bool,
    /// How long the groups and queues of a starting edge wait for the core.
    pub start_wait: Duration,
    /// The entries of `tidemark.expose`.
    pub exposed: Vec<String>,
    /// The services, each with the local address that leads to it.
    pub imports: Vec<(String, SocketAddr)>,
}

impl LinkSettings {
    pub(super) fn resolve(settings: &Settings<'_>, allows_plaintext: bool) -> Result<Self, ConfigError> {
        let given = |key| Some(settings.text(key)).filter(|text| !text.is_empty());
        let address = |key, text: &str, may_be_public| {
            // These addresses have no default port.
            if !text.trim().starts_with(':') {
                plain_host_port(key, text)?;
            }
            settings.address(key, text, may_be_public)
        };
        let advertised = settings.list(ADVERTISED).map(|text| plain_host_port(ADVERTISED, text));
        let imports = settings.list(IMPORT).map(|entry| {
            let form = || ConfigError::not_allowed(IMPORT, entry, "SERVICE=HOST:PORT, such as core/erp=127.0.0.1:8443");
            let (service, local) = entry.split_once('=').ok_or_else(form)?;
            Ok((service.trim().to_owned(), address(IMPORT, local, allows_plaintext)?))
        });
        if given(ADVERTISED).is_some() && given(LISTENER).is_none() {
            return Err(ConfigError::value(
                ADVERTISED,
                format!("{ADVERTISED} is set, but {LISTENER} (--edge-listen) is not"),
            ));
        }
        // The program that assembles the process keeps this file.
        given("tidemark.join.certificate");
        // The link looks the budgets up while it runs, because they can change.
        tidemark_wire::edge::BUDGETS.into_iter().try_for_each(|key| settings.value::<i64>(key).map(drop))?;
        Ok(Self {
            listener: given(LISTENER).map(|text| address(LISTENER, text, true)).transpose()?,
            advertised: advertised.collect::<Result<_, _>>()?,
            token: given("tidemark.join.token").map(Secret::from),
            proxy: given("tidemark.join.proxy").map(Secret::from),
            continues_copies: settings.value("tidemark.edge.copies.continue")?,
            is_managed: settings.value("tidemark.join.managed")?,
            compresses: settings.value("tidemark.link.compression")?,
            start_wait: Duration::from_millis(settings.value("tidemark.edge.start.wait.ms")?),
            timeout: Duration::from_millis(settings.value("tidemark.join.timeout.ms")?),
            exposed: settings.list("tidemark.expose").map(str::to_owned).collect(),
            imports: imports.collect::<Result<_, ConfigError>>()?,
        })
    }
}
