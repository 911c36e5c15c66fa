//! Adds and removes routes, each together with its state topic.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_system::shares::is_fair;
use tidemark_wire::{
    own_topics::{ROUTE_STATE, is_reserved},
    route_sources::LEVEL_3_OPTIONS,
};

use super::{
    controller::Controller,
    error::ControllerError::{self, InvalidRequest, PolicyViolation},
    features,
    topics::NewTopic,
};
use crate::metadata::{Format, Image, MetadataRecord, MirrorState, ROUTE_STATE_PREFIX, Route, Topic, check_topic_name};

/// The most routes in a cluster, their longest name, and their longest condition or list of columns.
const ROUTES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 100;
const TEXT_BYTES_MAX: usize = 4096;
/// Routes stay for years, so the first tenant does not get the half that it gets of other pools.
const TENANTS_ROUTES_MAX: usize = 32;
/// The size of all further clauses together, among which is a `.proto` file.
const OPTIONS_BYTES_MAX: usize = 32_000;

impl Controller {
    /// Adds a route. The controller fills in the ids of its topics and its state topic.
    ///
    /// # Errors
    /// The route is invalid or would close a cycle, or the change cannot be committed.
    pub async fn add_route(&self, name: &str, mut route: Route) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        check(&image, name, &route)?;
        // The topics are looked up last, because a client creates a missing target and asks again.
        features::check_level(
            &image,
            &[MetadataRecord::Route { name: name.to_owned(), route: Some(Arc::new(route.clone())) }],
        )?;
        if route.has_pattern() || route.options.iter().any(|(name, _)| LEVEL_3_OPTIONS.contains(&name.as_str())) {
            features::require(&image, Format::RouteQuery)?;
        }
        let topic = |name: &str| image.topic(name).ok_or_else(|| ControllerError::NoSuchTopic(name.to_owned()));
        route.topic_with_schemas().into_iter().try_for_each(|name| topic(name).map(drop))?;
        let source = if route.has_pattern() { None } else { Some(topic(&route.source.0)?) };
        let target = topic(&route.target.0)?;
        let partitions = source.map_or(0, |source| source.partitions.len());
        if target.mirror.as_ref().is_some_and(|mirror| mirror.state != MirrorState::Promoted) {
            return Err(InvalidRequest(format!(
                "Topic {} is a mirror's copy, which nobody else can write to.",
                target.name
            )));
        } else if route.starts.len() > partitions || route.starts.iter().any(|offset| *offset < 0) {
            return Err(InvalidRequest("The first offsets do not fit the partitions of the source.".to_owned()));
        }
        // The route survives the loss of as many brokers as the more fragile of its topics.
        let replicas = |topic: &Topic| topic.partitions.first().map_or(1, |partition| partition.replicas.len());
        let state = NewTopic {
            // The number keeps the last writes of a removed route from reaching a new one with its name.
            name: format!("{ROUTE_STATE_PREFIX}{name}.{:08x}", self.random.u64() as u32),
            partitions: 1,
            replication_factor: replicas(source.unwrap_or(target)).max(replicas(target)) as i16,
            assignments: Vec::new(),
            configs: ROUTE_STATE.settings().map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).collect(),
        };
        let (created, mut records) = self.plan_topic(&image, &state)?;
        route.source.1 = source.map(|source| source.id).unwrap_or_default();
        route.target.1 = target.id;
        route.state = (state.name, created.id);
        records.push(MetadataRecord::Route { name: name.to_owned(), route: Some(Arc::new(route)) });
        self.commit(&records).await
    }

    /// Removes a route, if it is still this one. Without its state topic, it can commit nothing more.
    ///
    /// # Errors
    /// The change cannot be committed.
    pub async fn remove_route(&self, name: &str, route: &Route) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        if self.image.load().routes().get(name).is_none_or(|current| **current != *route) {
            return Ok(());
        }
        let removal = MetadataRecord::Route { name: name.to_owned(), route: None };
        self.commit(&[removal, MetadataRecord::DeleteTopic { topic_id: route.state.1 }]).await
    }
}

fn check(image: &Image, name: &str, route: &Route) -> Result<(), ControllerError> {
    let (source, target) = (&route.source.0, &route.target.0);
    let refusal = if name.len() > NAME_BYTES_MAX || check_topic_name(name).is_err() {
        format!("The name of a route has up to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-'.")
    } else if image.routes().contains_key(name) {
        "A route with this name exists. To change it, remove it and add it again.".to_owned()
    } else if [&route.condition, &route.columns].into_iter().flatten().any(|text| text.len() > TEXT_BYTES_MAX) {
        format!("The condition and the columns have at most {TEXT_BYTES_MAX} bytes each.")
    } else if route.options.iter().map(|(name, text)| 4 + name.len() + text.len()).sum::<usize>() > OPTIONS_BYTES_MAX {
        format!("The options of a route have at most {OPTIONS_BYTES_MAX} bytes together.")
    } else if is_reserved(source) || is_reserved(target) {
        "A route cannot read or write a topic whose name begins with two underscores.".to_owned()
    } else if route.has_pattern() && check_topic_name(&source.replace('*', "x")).is_err() {
        "A pattern has up to 249 letters, digits, '.', '_', '-' and '*'.".to_owned()
    } else if let Some(back) = way_back(image, route) {
        format!("The route would close the cycle {source} -> {}.", back.join(" -> "))
    } else if image.routes().len() >= ROUTES_MAX {
        return Err(PolicyViolation(format!("The cluster has {ROUTES_MAX} routes, which is the limit.")));
    } else {
        return check_part_of_tenant(image, name, route);
    };
    Err(InvalidRequest(refusal))
}

fn check_part_of_tenant(image: &Image, name: &str, route: &Route) -> Result<(), ControllerError> {
    let tenant_of =
        |route: &Route| image.tenants().of_user(route.principal.strip_prefix("User:")?).next().map(|own| &own.name);
    let Some(tenant) = tenant_of(route) else { return Ok(()) };
    let user = route.principal.strip_prefix("User:").unwrap_or_default();
    let is_foreign = |name: &str| image.tenants().of_user(user).all(|own| *own.name != *name);
    if let Some(other) = image.tenants().with_prefix_of(name).map(|other| &other.name).filter(|other| is_foreign(other))
    {
        return Err(PolicyViolation(format!(
            "Names that begin with `{other}.` are reserved. Begin the route's with `{tenant}.`."
        )));
    }
    let own = image.routes().values().filter(|other| tenant_of(other) == Some(tenant)).count();
    if own < TENANTS_ROUTES_MAX && is_fair(own, 1, ROUTES_MAX - image.routes().len()) {
        return Ok(());
    }
    Err(PolicyViolation(format!(
        "The tenant {tenant} has {own} routes, which is its part of the cluster's {ROUTES_MAX}. Remove one first."
    )))
}

/// Returns the topics through which routes carry records from a route's target to a topic that it reads, with both ends.
fn way_back<'a>(image: &'a Image, route: &'a Route) -> Option<Vec<&'a str>> {
    let mut previous = BTreeMap::from([(route.target.0.as_str(), None)]);
    let mut open = vec![route.target.0.as_str()];
    while let Some(topic) = open.pop() {
        if route.reads(topic) {
            let mut way: Vec<_> = std::iter::successors(Some(topic), |topic| previous[topic]).collect();
            way.reverse();
            return Some(way);
        }
        for next in image.routes().values().filter(|other| other.reads(topic)).map(|other| other.target.0.as_str()) {
            if !previous.contains_key(next) {
                previous.insert(next, Some(topic));
                open.push(next);
            }
        }
    }
    None
}
