//! Describes the edges from their rows and their latest links.

use tidemark_client::wire::edge::DOWN_PREFIX;

use super::{
    Core,
    presence::Presence,
    registry::{CoreKeys, EDGE, EdgeRow, RULE},
};
use crate::{
    config::{KAFKA, name_at_edge},
    error::Result,
    overview::{EdgeDescription, EdgeState, LOSS, Overview},
    rows,
    site::SKEW_MS_MAX,
};

/// The warnings about an edge name no more losses.
const LOSSES_SHOWN_MAX: usize = 5;

impl Core {
    /// Describes one edge or all, from the latest rows.
    pub async fn describe(&self, edge: Option<&str>) -> Result<Overview> {
        self.catch_up().await?;
        edge.map(|name| EdgeRow::of(&self.registry.rows(), name)).transpose()?;
        let mut knocks = self.all_knocks().await;
        knocks.retain(|knock| edge.is_none_or(|name| knock.name == name));
        Ok(Overview { knocks, ..self.overview(edge) })
    }

    /// Describes one edge or all, from the rows that this broker has read.
    pub fn overview(&self, edge: Option<&str>) -> Overview {
        let (now_ms, brokers, rows) = (self.site.now_ms(), self.brokers(), self.registry.rows());
        let edges = match edge {
            Some(name) => Vec::from_iter(EdgeRow::of(&rows, name).map(|row| (name.to_owned(), row))),
            None => rows::under(&rows, EDGE),
        };
        let (keys, rules) = (CoreKeys::of(&rows), rows::under(&rows, RULE));
        drop(rows);
        let sites = self.sites(edge);
        let failures = |name: &str| {
            sites
                .get(name)
                .into_iter()
                .flat_map(|own| &own.failures)
                .map(|failure| format!("its settings have failed: {failure}"))
        };
        let describe = |(name, row): (String, EdgeRow)| {
            let presence = self.presence(&name).filter(|_| row.pin.is_some());
            let (last, expires_ms) = (presence.as_ref(), row.token.as_ref().map(|token| token.expires_ms));
            let online = last.filter(|last| row.is_member() && last.is_online(&brokers));
            let state = match expires_ms {
                _ if online.is_some() => EdgeState::Online,
                _ if row.is_member() => EdgeState::Offline,
                Some(expires_ms) if now_ms <= expires_ms => EdgeState::Invited,
                Some(_) => EdgeState::Expired,
                None => EdgeState::Revoked,
            };
            let has_old_key = row.is_renewal_due(now_ms) || keys.newest().is_ok_and(|key| key.pin != row.core_pin);
            EdgeDescription {
                state,
                last_seen_ms: online.map(|_| now_ms).or(last.map(|last| last.seen_ms)),
                version: last.map(|last| last.hello.release.clone()),
                address: last.map(|last| last.address.clone()),
                broker: online.map(|link| link.broker),
                clock_skew_ms: last.and_then(|last| last.skew_ms),
                services: last.map(|last| last.hello.services.clone()).unwrap_or_default(),
                limits: self.site.host.limits(&name).unwrap_or_default(),
                key_since_ms: row.is_member().then_some(row.pin_since_ms),
                renewal_pending: row.is_member() && has_old_key,
                token_expires_ms: expires_ms,
                health: last.and_then(|last| last.health.clone()),
                warnings: self.warnings(&name, last).into_iter().chain(failures(&name)).collect(),
                name,
            }
        };
        let fingerprints = edges.iter().filter_map(|(name, row)| Some((name.clone(), row.pin.clone()?))).collect();
        let edges = edges.into_iter().map(describe).collect();
        let mut services: Vec<String> =
            brokers.into_iter().flat_map(|(_, row, _)| row.services).filter(|name| name != KAFKA).collect();
        services.sort();
        services.dedup();
        Overview {
            is_core: true,
            now_ms,
            edges,
            rules,
            services,
            fingerprints,
            sites,
            knocks: self.knocks_here(),
            ..Overview::default()
        }
    }

    pub(super) fn warnings(&self, name: &str, last: Option<&Presence>) -> Vec<String> {
        let losses = self.site.host.open_losses_of(name);
        let shown = losses.iter().take(LOSSES_SHOWN_MAX).map(|loss| {
            format!("{LOSS}{}: {}", loss.code(), if loss.site == name { loss.message.clone() } else { loss.describe() })
        });
        let mut warnings: Vec<String> = shown.collect();
        if let (Some(last), more @ 1..) = (warnings.last_mut(), losses.len().saturating_sub(LOSSES_SHOWN_MAX)) {
            *last += &format!("; `tidemark cluster losses --edge {name}` lists {more} more");
        }
        let of_old_release = last.filter(|last| last.hello.past.is_none()).and_then(|last| last.health.as_ref());
        if of_old_release.is_some_and(|health| health.problems.iter().any(|problem| problem.contains("mirror resume")))
        {
            warnings.push("its release cannot continue a stopped copy; after an upgrade to Tidemark 0.2.0 or later, it does so by itself".to_owned());
        }
        if let Some(address) = last.and_then(|last| last.clone.as_ref()) {
            warnings.push(format!(
                "a process at {address} with a cloned data directory was refused; give it a token of its own"
            ));
        }
        if let Some(skew_ms) = last.and_then(|last| last.skew_ms).filter(|ms| ms.unsigned_abs() > SKEW_MS_MAX) {
            let (seconds, direction) = (skew_ms.unsigned_abs() / 1000, if skew_ms > 0 { "ahead" } else { "behind" });
            warnings.push(format!(
                "its clock is {seconds} s {direction}, and the core's retention goes by the timestamps of its records"
            ));
        }
        for topic in self.site.host.topic_names(&format!("{DOWN_PREFIX}{name}.")) {
            if name_at_edge(name, &topic).is_none() {
                warnings.push(format!(
                    "topic {topic} is not sent down, because its name at the edge would be that of an internal topic"
                ));
            }
        }
        warnings
    }
}
