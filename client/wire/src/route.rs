//! The requests that manage routes. Brokers announce them as they do those of [`crate::mirror`].
//!
//! ```text
//! AlterRoute      adds or removes a route (controller)
//! DescribeRoutes  lists the routes, with the progress of those that run on the responding broker (any broker)
//! ```

use kafka_protocol::protocol::Request;

use super::own_message::{exchanges, fields};

/// Adds a route that acts as the sender.
pub const ADD: i8 = 0;
/// Removes a route. Only its name counts.
pub const REMOVE: i8 = 1;

fields! {
    /// Changes one route.
    AlterRouteRequest {
        /// [`ADD`] or [`REMOVE`].
        action: i8,
        /// The name of the route.
        name: String,
        /// The topic that is read, or a pattern with `*`.
        source: String,
        /// The topic that is written.
        target: String,
        /// The text of `where`.
        condition: Option<String>,
        /// The text of `select`.
        columns: Option<String>,
        /// The topic with the schemas of Avro records.
        schemas_topic: Option<String>,
        /// The first offset of each partition of the source. Other partitions begin at 0.
        starts: Vec<RouteOffset>,
        /// How long the controller may take.
        timeout_ms: i32,
        /// The further clauses of the query.
        options: Vec<RouteOption> [since 1],
    }

    /// A clause of a route's query besides `where` and `select`.
    RouteOption {
        /// The name of its option in `tidemark route create`, such as `window`.
        name: String,
        /// Its text.
        text: String,
    }

    /// The next offset in a partition of the source, which is identified by its place in the list.
    RouteOffset {
        /// The offset.
        offset: i64,
    }

    /// The response to AlterRoute.
    AlterRouteResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }

    /// Asks for all routes that the sender may see.
    DescribeRoutesRequest {}

    /// The response to DescribeRoutes.
    DescribeRoutesResponse {
        /// The routes, sorted by name.
        routes: Vec<DescribedRoute>,
    }

    /// One route.
    DescribedRoute {
        /// The name.
        name: String,
        /// The topic that is read, or a pattern with `*`.
        source: String,
        /// The topic that is written.
        target: String,
        /// The text of `where`.
        condition: Option<String>,
        /// The text of `select`.
        columns: Option<String>,
        /// The topic with the schemas of Avro records.
        schemas_topic: Option<String>,
        /// The creator, whose permissions the route has.
        principal: String,
        /// The broker that runs the route, or -1.
        broker_id: i32,
        /// Why the route has stopped until somebody acts.
        stopped: Option<String>,
        /// The error after which the route is trying again.
        problem: Option<String>,
        /// What the route could not read or evaluate.
        note: Option<String>,
        /// The offsets that the source deleted before the route had read them.
        missed_offsets: i64,
        /// The committed position in each partition, or for a pattern the sum of them all. The list is empty until the
        /// route has started on its broker.
        positions: Vec<RouteOffset>,
        /// The further clauses of the query.
        options: Vec<RouteOption> [since 1],
        /// The records that came after their window had closed.
        late_records: i64 [since 1],
        /// The records that were left out, because the memory for open windows was full.
        records_without_room: i64 [since 1],
        /// The topics that a pattern matches.
        topics: Vec<RouteTopic> [since 2],
    }

    /// A topic that a route reads.
    #[doc(hidden)]
    RouteTopic {
        /// The name.
        name: String,
        /// The committed position in each partition.
        positions: Vec<RouteOffset>,
    }
}

exchanges! {
    30050 "AlterRoute" up to 1: AlterRouteRequest => AlterRouteResponse;
    30051 "DescribeRoutes" up to 2: DescribeRoutesRequest => DescribeRoutesResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 2] = [(AlterRouteRequest::KEY, 0, 1), (DescribeRoutesRequest::KEY, 0, 2)];

#[doc(hidden)]
impl DescribedRoute {
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|option| option.name == name).map(|option| option.text.as_str())
    }

    /// Returns each topic that is read, with its positions.
    pub fn sources(&self) -> impl Iterator<Item = (&str, &[RouteOffset])> {
        let own = (!crate::topic_pattern::is_pattern(&self.source)).then_some((&*self.source, &*self.positions));
        own.into_iter().chain(self.topics.iter().map(|topic| (&*topic.name, &*topic.positions)))
    }
}
