//! Decides from the metadata whether and where a route runs, and keeps the reports of those that run here.

use std::{collections::BTreeMap, fmt, net::Ipv4Addr, sync::Arc};

use tidemark_system::Mutex;
use tidemark_wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
    payload::PayloadSettings,
    route_sources::{RouteSources, SourceTopic},
};

use super::context::BrokerServices;
use crate::{
    auth::Principal,
    metadata::{Image, Operation, ResourceType, Route},
};

/// What a running route says about itself. The fields are those of DescribeRoutes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteReport {
    /// The committed position in each partition of the source.
    pub positions: Vec<i64>,
    /// Why it has stopped.
    pub stopped: Option<String>,
    /// The error after which it is trying again.
    pub problem: Option<String>,
    /// What it could not read or evaluate.
    pub note: Option<String>,
    /// The offsets that the source deleted before they were read.
    pub missed_offsets: i64,
    /// The records that came after their window had closed.
    pub late_records: u64,
    /// The records that were left out, because the memory for open windows was full.
    pub records_without_room: u64,
    /// The positions in each topic that a pattern matches.
    #[doc(hidden)]
    pub topics: Vec<(Arc<str>, Vec<i64>)>,
}

/// Returns the current report of a route.
pub type RouteReporter = Arc<dyn Fn() -> RouteReport + Send + Sync>;

/// The routes that run on this broker, by the names of their state topics.
#[derive(Default)]
pub struct RunningRoutes(pub(crate) Mutex<BTreeMap<String, RouteReporter>>);

impl fmt::Debug for RunningRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.lock().keys()).finish()
    }
}

/// Returns what a route does with which topics. A pattern stands only for those that the creator may read.
pub(super) fn permissions_of(route: &Route) -> impl Iterator<Item = (Operation, &str)> {
    let source = (!route.has_pattern()).then_some(&*route.source.0);
    let read = source.into_iter().chain(route.topic_with_schemas()).map(|topic| (Operation::Read, topic));
    read.chain([(Operation::Write, route.target.0.as_str())])
}

/// The routes as a source of problems and losses.
pub(super) struct RouteHealth<'a>(pub &'a BrokerServices);

#[deny(clippy::missing_trait_methods)]
impl HealthSource for RouteHealth<'_> {
    fn problems(&self) -> Vec<BrokerProblem> {
        let image = self.0.controller.image();
        let failing = image.routes().iter().filter_map(|(name, route)| {
            let (_, RouteReport { stopped, problem, .. }) = self.0.report_of_route(&image, route);
            Some(BrokerProblem::new(kind::ROUTE, format!("the route {name} is not copying: {}", stopped.or(problem)?)))
        });
        failing.collect()
    }

    fn losses(&self) -> Vec<Loss> {
        let image = self.0.controller.image();
        let mut losses = Vec::new();
        for (name, route) in image.routes() {
            let (report, source, id) = (self.0.report_of_route(&image, route).1, &route.source.0, route.state.1);
            if let missed @ 1.. = report.missed_offsets {
                let message = format!(
                    "the route {name} has missed {missed} offsets, which {source} deleted before they were read"
                );
                losses.push(Loss::counted(format!("route/{id}"), missed, message));
            }
            // One wrong clock causes such records all the time, so only each tenfold of them is news.
            if let Some(digits) = (report.late_records + report.records_without_room).checked_ilog10() {
                let count = 10_i64.saturating_pow(digits);
                let cause =
                    if report.records_without_room > 0 { "found no room in its memory" } else { "came too late" };
                let message = format!(
                    "the summaries of the route {name} lack at least {count} of the records in {source}, which {cause}"
                );
                losses.push(Loss::counted(format!("summary/{id}"), count, message));
            }
        }
        losses
    }
}

impl BrokerServices {
    /// Returns the broker that must run a route, and what this broker knows of its state.
    pub(crate) fn report_of_route(&self, image: &Image, route: &Route) -> (Option<i32>, RouteReport) {
        let broker_id = match self.broker_of_route(image, route) {
            Ok(broker_id) => broker_id,
            Err(cause) => return (None, RouteReport { stopped: Some(cause), ..RouteReport::default() }),
        };
        let reporter = self.routes.0.lock().get(&route.state.0).cloned();
        let mut report = reporter.map(|reporter| reporter()).unwrap_or_default();
        if broker_id.is_none() {
            report.problem.get_or_insert_with(|| format!("topic {} has no leader", route.state.0));
        }
        (broker_id, report)
    }

    pub(crate) fn sources_of_route(&self, image: &Image, route: &Route) -> RouteSources {
        self.sources(image, (&route.principal, &route.address), &route.source.0, |topic| route.reads(topic))
    }

    /// Returns the topics of a pattern that are wanted, as a principal at an address sees them.
    pub(crate) fn sources(
        &self,
        image: &Image,
        (principal, address): (&str, &str),
        pattern: &str,
        is_wanted: impl Fn(&str) -> bool,
    ) -> RouteSources {
        let mut sources = RouteSources::default();
        let Some(principal) = Principal::parse(principal) else { return sources };
        let address = address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let permissions = self.config.authorizer.as_ref().map(|own| own.permissions_in(image, &principal, address));
        let may =
            |operation, topic| permissions.as_ref().is_none_or(|own| own.allows(operation, ResourceType::Topic, topic));
        // Most topics of a pattern have the same settings, among which may be a large `.proto` file.
        let mut payload = Arc::<PayloadSettings>::default();
        let prefix = pattern.split('*').next().unwrap_or_default();
        for topic in image.topics_under(prefix).filter(|topic| is_wanted(&topic.name)) {
            if !may(Operation::Read, &topic.name) {
                sources.forbidden.insert(topic.name.clone(), may(Operation::Describe, &topic.name));
                continue;
            }
            let own = PayloadSettings::from_fn(|key| topic.configs.get(key).map(String::as_str));
            if own != *payload {
                payload = Arc::new(own);
            }
            let is_compacted = topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
            let source = SourceTopic {
                id: topic.id,
                partitions: topic.partitions.len() as i32,
                payload: payload.clone(),
                is_compacted,
            };
            sources.topics.insert(topic.name.clone(), source);
        }
        sources
    }

    /// Counts the routes of which this broker knows that they have stopped or are retrying.
    pub(crate) fn failing_routes(&self) -> usize {
        RouteHealth(self).problems().len()
    }

    /// Returns the broker that must run a route, which is `None` while its state topic has no leader.
    ///
    /// # Errors
    /// The route must not run. The text says why, and what to do.
    pub(crate) fn broker_of_route(&self, image: &Image, route: &Route) -> Result<Option<i32>, String> {
        let name = &route.principal;
        let principal = Principal::parse(name).ok_or_else(|| format!("its creator {name} is not a principal"))?;
        if route.has_password && !image.user_entries().contains_key(principal.name()) {
            return Err(format!("its creator {name} was deleted; remove the route, and add it as another user"));
        }
        if let Some(authorizer) = &self.config.authorizer {
            let address = route.address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            let permissions = authorizer.permissions_in(image, &principal, address);
            let mut needed = permissions_of(route);
            if let Some((operation, topic)) =
                needed.find(|(operation, topic)| !permissions.allows(*operation, ResourceType::Topic, topic))
            {
                let verb = if operation == Operation::Read { "read" } else { "write to" };
                return Err(format!(
                    "its creator {name} may no longer {verb} topic {topic}; it continues when that is allowed again"
                ));
            }
        }
        let mut topics =
            (!route.has_pattern()).then_some(&route.source).into_iter().chain([&route.target, &route.state]);
        if let Some((topic, _)) = topics.find(|(_, id)| image.topic_by_id(*id).is_none()) {
            return Err(format!("topic {topic} was deleted; remove the route and add it again"));
        }
        Ok(image.topic_by_id(route.state.1).and_then(|state| image.leader_of(state.partition(0)?)))
    }
}
