//! Adds, removes and describes routes, which copy the matching records of one topic into another. Only Tidemark has them.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{Admin, admin::outcome, mirrors::call};
pub use crate::wire::route::DescribedRoute;
use crate::{
    ClientError,
    connection::Connection,
    error::Subject,
    mirror_link::version_served,
    wire::route::{ADD, AlterRouteRequest, DescribeRoutesRequest, REMOVE, RouteOffset, RouteOption},
};

/// How long a broker may take to report on its routes.
const BROKER_TIMEOUT: Duration = Duration::from_secs(3);

/// A route to add. Start from the default and change fields.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewRoute {
    /// The name.
    pub name: String,
    /// The topic that is read, or a pattern with `*`, which needs feature level 3.
    pub source: String,
    /// The topic that is written. It must exist.
    pub target: String,
    /// The text of `where`. The controller does not parse it, and a mistake stops the route.
    pub condition: Option<String>,
    /// The text of `select`.
    pub columns: Option<String>,
    /// The topic with the schemas of Avro records.
    pub schemas_topic: Option<String>,
    /// The first offset of each partition of the source. Other partitions begin at 0.
    pub starts: Vec<i64>,
    /// The further clauses of the query by their names, such as `window`. They need feature level 2.
    pub options: Vec<(String, String)>,
}

impl Admin {
    /// Adds a route that has the permissions of this client.
    ///
    /// # Errors
    /// The name is taken, a topic is missing or forbidden, the route would close a cycle, or the request failed.
    pub async fn add_route(&self, route: NewRoute) -> Result<(), ClientError> {
        let NewRoute { name, source, target, condition, columns, schemas_topic, starts, options } = route;
        let (starts, timeout_ms) =
            (starts.into_iter().map(|offset| RouteOffset { offset }).collect(), self.timeout_ms());
        self.alter_route(AlterRouteRequest {
            action: ADD,
            options: options.into_iter().map(|(name, text)| RouteOption { name, text }).collect(),
            name,
            source,
            target,
            condition,
            columns,
            schemas_topic,
            starts,
            timeout_ms,
        })
        .await
    }

    /// Removes a route. The records that it has copied stay.
    ///
    /// # Errors
    /// There is no such route, or the request failed.
    pub async fn remove_route(&self, name: &str) -> Result<(), ClientError> {
        let (name, timeout_ms) = (name.to_owned(), self.timeout_ms());
        self.alter_route(AlterRouteRequest { action: REMOVE, name, timeout_ms, ..AlterRouteRequest::default() }).await
    }

    /// Describes the routes, with the progress that their brokers report.
    ///
    /// # Errors
    /// The request failed, with [`ClientError::UnsupportedVersion`] if the cluster has no routes.
    pub async fn describe_routes(&self) -> Result<Vec<DescribedRoute>, ClientError> {
        let listed =
            self.with_retries(|| async { call(&self.cluster().controller().await?, &DescribeRoutesRequest {}).await });
        let mut routes = listed.await?.routes;
        let running = routes.iter().filter(|route| route.stopped.is_none() && route.broker_id >= 0);
        let brokers: BTreeSet<i32> = running.map(|route| route.broker_id).collect();
        let ask = async |id| call(&self.cluster().broker(id).await?, &DescribeRoutesRequest {}).await;
        let responses = join_all(brokers.iter().map(|id| timeout(BROKER_TIMEOUT, ask(*id)))).await;
        for (id, response) in brokers.into_iter().zip(responses) {
            let reported = response.ok().and_then(Result::ok).map(|response| response.routes);
            for route in routes.iter_mut().filter(|route| route.broker_id == id) {
                match &reported {
                    Some(all) => *route = all.iter().find(|own| own.name == route.name).unwrap_or(route).clone(),
                    None => route.problem = Some(format!("broker {id} does not respond")),
                }
            }
        }
        Ok(routes)
    }

    async fn alter_route(&self, request: AlterRouteRequest) -> Result<(), ClientError> {
        let request = &request;
        let send = |connection: Connection| async move {
            if !request.options.is_empty() && version_served::<AlterRouteRequest>(&connection).await? == 0 {
                let address = connection.address();
                return Err(ClientError::Invalid(format!(
                    "the broker {address} has no routes with windows or payloads; upgrade it to Tidemark 0.2.0"
                )));
            }
            call(&connection, request).await
        };
        let response = self.change(|| self.cluster().controller(), send).await?;
        outcome(response.error_code, response.error_message.map(Into::into), ())
            .map_err(|error| ClientError::kafka(Subject::Named(format!("route {}", request.name)), error))
    }
}
