//! Tells the program that assembles the process which routes it must run.

use std::sync::Arc;

use tidemark_wire::route_sources::RouteSources;
use tokio::sync::watch;

use crate::{
    api::{BrokerServices, RouteReporter},
    metadata::Route,
};

/// A route that must run on this broker. It must start again when any field changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueRoute {
    /// The name.
    pub name: String,
    /// The definition.
    pub route: Arc<Route>,
    /// The number of partitions of the source and of the target.
    pub partitions: [usize; 2],
    #[doc(hidden)]
    pub sources: Arc<RouteSources>,
}

/// The routes of one broker.
#[derive(Debug)]
pub struct LocalRoutes {
    broker: Arc<BrokerServices>,
    applied: watch::Receiver<i64>,
}

impl LocalRoutes {
    pub(super) fn new(broker: Arc<BrokerServices>) -> Self {
        Self { applied: broker.controller.image_handle().follow(), broker }
    }

    #[doc(hidden)]
    pub fn jobs(&self) -> tidemark_jobs::Runner {
        self.broker.jobs.clone()
    }

    /// Returns the routes that must run here now.
    pub fn due(&mut self) -> Vec<DueRoute> {
        self.applied.mark_unchanged();
        let (broker, image) = (&self.broker, self.broker.controller.image());
        let partitions = |(_, id): &(String, _)| image.topic_by_id(*id).map_or(0, |topic| topic.partitions.len());
        let own = image
            .routes()
            .iter()
            .filter(|(_, route)| broker.broker_of_route(&image, route) == Ok(Some(broker.node_id)));
        let due = |(name, route): (&String, &Arc<Route>)| DueRoute {
            name: name.clone(),
            route: route.clone(),
            partitions: [&route.source, &route.target].map(partitions),
            sources: Arc::new(broker.sources_of_route(&image, route)),
        };
        own.map(due).collect()
    }

    /// Resolves when the metadata has changed since the last call of [`Self::due`].
    pub async fn changed(&mut self) {
        // This cannot fail, because the broker owns the sender.
        let _ = self.applied.changed().await;
    }

    /// Sets what DescribeRoutes says about a route that runs here, or removes that.
    pub fn set_reporter(&self, route: &Route, reporter: Option<RouteReporter>) {
        let mut running = self.broker.routes.0.lock();
        running.remove(&route.state.0);
        running.extend(reporter.map(|reporter| (route.state.0.clone(), reporter)));
    }
}
