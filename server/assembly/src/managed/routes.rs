//! Applies a route. A route never changes, so a new definition removes it, and adds one that continues where it was.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemark_client::{
    Bound,
    admin::{DescribedRoute, NewRoute},
    wire::route_sources::START,
};
use tidemark_operations::route;
use tidemark_query::{Clauses, Query};
use tidemark_query::{position::Position, time};
use tidemark_server::{
    api::RouteReport,
    auth::Principal,
    metadata::{Route, check_topic_name},
};

use super::{
    applier::{Changed, Round},
    values::check_topic,
};
use crate::failure::Failure;

/// The keys of a route besides the clauses of its query.
pub const OWN_KEYS: [&str; 4] = ["from", "to", "start", "schemas-topic"];

/// How often the positions of a running route are stored, because somebody at the site may remove it.
const POSITIONS_INTERVAL_MS: u64 = 20_000;
const REPLACED_ROUTES_MAX: usize = 32;

/// A route that the settings have added. It is kept after a removal, so that a rollback does not repeat all records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct OwnRoute {
    /// The ids of its source and its target.
    topics: [String; 2],
    window_ms: i64,
    /// The options that give windows of different lengths.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    calendar: BTreeMap<String, String>,
    /// Its condition and its columns, by which it is known under a new name.
    query: [Option<String>; 2],
    /// Where it was when it was last seen, and when that was.
    positions: Vec<i64>,
    seen_ms: i64,
}

pub struct Definition {
    route: NewRoute,
    query: Query,
    start: Position,
}

impl Definition {
    /// The error has the key that it concerns.
    pub fn parse(name: &str, values: &BTreeMap<String, String>) -> Result<Self, (&'static str, String)> {
        if name.len() > 100 || check_topic_name(name).is_err() {
            return Err(("", "the name of a route has up to 100 letters, digits, '.', '_' and '-'".to_owned()));
        }
        let mut clauses = Clauses::default();
        let mut texts = values.iter().filter(|(key, _)| !OWN_KEYS.contains(&key.as_str()));
        texts.try_for_each(|(key, text)| clauses.set(key, text)).map_err(|cause| ("", cause))?;
        let query =
            Query::from_clauses(clauses).and_then(Query::endless).map_err(|error| (error.clause, error.to_string()))?;
        let topic = |key: &'static str| {
            let name =
                values.get(key).ok_or_else(|| (key, format!("the route {name} needs the key {key} with a topic")))?;
            check_topic(if key == "schemas-topic" { name.split(':').next().unwrap_or_default() } else { name })
                .map(|()| name.clone())
                .map_err(|cause| (key, cause))
        };
        let schemas_topic = values.contains_key("schemas-topic").then(|| topic("schemas-topic")).transpose()?;
        let begun =
            route::with_query(&query, schemas_topic).map_err(|cause| ("", cause.to_string().replace("--", "")))?;
        let start = values.get("start").map_or("earliest", String::as_str);
        let start = start.parse::<Position>().map_err(|cause| ("start", cause))?.in_zone(start, query.zone());
        Ok(Self {
            route: NewRoute { name: name.to_owned(), source: topic("from")?, target: topic("to")?, ..begun },
            query,
            start,
        })
    }

    fn is(&self, other: &Route) -> bool {
        let own = &self.route;
        (&own.source, &own.target) == (&other.source.0, &other.target.0)
            && own.options.iter().eq(other.options.iter().filter(|(name, _)| name != START))
            && [&own.condition, &own.columns, &own.schemas_topic]
                == [&other.condition, &other.columns, &other.schemas_topic]
    }
}

impl Round<'_> {
    /// Returns whether the route runs as it is wanted, or is gone.
    pub(super) async fn route(&mut self, item: &str, name: &str) -> Result<bool, Failure> {
        let wanted = self
            .settings
            .get(item)
            .map(|values| Definition::parse(name, values))
            .transpose()
            .map_err(|(_, cause)| Failure::new(cause))?;
        let image = self.site.broker.image();
        let existing = match (image.routes().get(name), &wanted) {
            (Some(existing), _) => existing,
            (None, Some(wanted)) => return self.add_route(item, wanted).await.map(|()| false),
            (None, None) => return Ok(true),
        };
        let (is_own, topics) =
            (existing.principal == Principal::broker().as_str(), [existing.source.1, existing.target.1]);
        let is_wanted = wanted.as_ref().is_some_and(|wanted| wanted.is(existing));
        if !is_own && !is_wanted {
            let taken = || {
                Failure::new("the site has a route of its own with this name")
                    .next("choose another name, or remove that route")
            };
            return wanted.map_or(Ok(true), |_| Err(taken()));
        }
        let RouteReport { stopped, problem, positions, .. } = self.report_of(name, existing).await?;
        let stays = is_wanted && (!is_own || topics.iter().all(|id| image.topic_by_id(*id).is_some()));
        if is_own {
            let calendar = existing.options.iter().filter(|(key, _)| matches!(key.as_str(), "window" | "time-zone"));
            let calendar = BTreeMap::from_iter(calendar.cloned());
            let (own, now_ms) =
                (self.changed.routes.entry(item.to_owned()).or_default(), self.client.environment().now_ms());
            (own.topics, own.query) =
                (topics.map(|id| id.to_string()), [existing.condition.clone(), existing.columns.clone()]);
            own.window_ms =
                calendar.get("window").and_then(|text| time::span(text).ok()).map_or(0, |span| span.as_millis() as i64);
            own.calendar = calendar;
            if own.calendar.contains_key("window") {
                own.positions.clear();
            } else if !positions.is_empty()
                && positions != own.positions
                && (!stays || now_ms.abs_diff(own.seen_ms) > POSITIONS_INTERVAL_MS)
            {
                (own.positions, own.seen_ms) = (positions.clone(), now_ms);
            }
        }
        match stopped.or(problem) {
            Some(cause) if stays => Err(Failure::new(cause)),
            None if stays || positions.is_empty() => Ok(!positions.is_empty()),
            _ => {
                self.begin_change(item, "deleted one of its topics").await?;
                Ok(self.client.admin().remove_route(name).await.map(|()| false)?)
            }
        }
    }

    /// Only another broker is asked. On a busy machine, a request to this one could time out although the route runs.
    async fn report_of(&self, name: &str, route: &Route) -> Result<RouteReport, Failure> {
        if let Some(report) = self.site.broker.report_of_route(route) {
            return Ok(report);
        }
        let DescribedRoute { stopped, problem, positions, .. } =
            self.client.admin().describe_routes().await?.into_iter().find(|one| one.name == name).unwrap_or_default();
        let positions = positions.iter().map(|at| at.offset).collect();
        Ok(RouteReport { stopped, problem, positions, ..RouteReport::default() })
    }

    async fn add_route(&mut self, item: &str, Definition { route, query, start }: &Definition) -> Result<(), Failure> {
        let image = self.site.broker.image();
        let ids = [&route.source, &route.target]
            .map(|name| image.topic(name).map(|topic| topic.id.to_string()).unwrap_or_default());
        if ids[0].is_empty() {
            let is_coming = self.settings.contains_key(&format!("topics.{}", route.source))
                || self.settings.values().any(|other| other.get("to") == Some(&route.source));
            let missing = Failure::new(format!("the site has no topic {}", route.source))
                .next(format!("[topics.\"{}\"] creates it", route.source));
            return if is_coming { Ok(()) } else { Err(missing) };
        }
        let earlier = self.predecessor(item, &ids, route);
        let mut from = start.bound(self.client.environment().now_ms());
        if earlier.topics == ids && !earlier.positions.is_empty() {
            from = Bound::Cursor((0..).zip(earlier.positions.into_iter().map(tidemark_client::Position::at)).collect());
        } else if earlier.topics == ids
            && let Some(newest_ms) = route::newest_row_ms(self.client, &route.target).await?
        {
            let end_ms = route::end_of_window(|name| earlier.calendar.get(name).map(String::as_str), newest_ms);
            from = Bound::Timestamp(end_ms.unwrap_or(newest_ms.saturating_add(earlier.window_ms)));
        }
        let mut route = route.clone();
        route::set_start(self.client, &mut route, query, from).await?;
        self.begin_change(item, "removed the route").await?;
        Ok(route::add(self.client, &route, query).await.map(drop)?)
    }

    /// Finds a removed route between the same topics with the same name or query, and makes it the item's own.
    fn predecessor(&mut self, item: &str, topics: &[String; 2], new: &NewRoute) -> OwnRoute {
        let (Changed { routes, replaced_routes, .. }, query) =
            (&mut self.changed, [new.condition.clone(), new.columns.clone()]);
        replaced_routes.extend(routes.remove_entry(item).filter(|(_, own)| !own.topics[0].is_empty()));
        let removed = routes.iter().filter(|(name, _)| !self.settings.contains_key(*name));
        let all = replaced_routes.iter().map(|(name, own)| (name, own)).chain(removed);
        let same = all.filter(|(name, own)| own.topics == *topics && (*name == item || own.query == query));
        let found =
            same.map(|(_, own)| own.clone()).max_by_key(|own| own.positions.iter().sum::<i64>()).unwrap_or_default();
        replaced_routes.retain(|(name, own)| name != item || own.topics != *topics);
        replaced_routes.drain(..replaced_routes.len().saturating_sub(REPLACED_ROUTES_MAX));
        routes.insert(item.to_owned(), found.clone());
        found
    }
}
