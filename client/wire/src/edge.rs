//! The requests and the topic names of the edge link. Brokers announce the requests as they do those of
//! [`crate::mirror`].
//!
//! ```text
//! AlterNamespace  gives a prefix of topic names to an edge or a tenant, with limits, or takes it back (controller)
//! OpenStream      turns the connection into a byte stream to the link service of the broker
//! ```

use kafka_protocol::protocol::Request;

use crate::own_message::{exchanges, fields};

/// A topic whose name contains this text is protected: every access needs Alter on the cluster.
pub const PROTECTED_MARK: &str = "__tidemark_";
/// The topic in which a core keeps its keys, its edges and their health.
pub const CORE_TOPIC: &str = "__tidemark_edges";
/// The topic in which an edge keeps its key and the addresses of its core.
pub const EDGE_TOPIC: &str = "__tidemark_link";
/// The beginning of the names of topics that a core sends down. An edge's name or `all` follows.
pub const DOWN_PREFIX: &str = "to.";
/// The beginning of the names of topics that go to all edges.
pub const DOWN_TO_ALL_PREFIX: &str = "to.all.";

/// Only checks the cluster's level, and creates the secret under which brokers seal keys.
pub const PREPARE: i8 = 0;
/// Gives an unused prefix to an edge, or changes the limits of one that it has.
pub const CLAIM: i8 = 1;
/// Like [`CLAIM`], also if topics have the prefix already.
pub const ADOPT: i8 = 2;
/// Takes the prefix back. Its topics stay.
pub const RELEASE: i8 = 3;
/// Added to one of the last three if the owner is a tenant. Neither kind of owner can change a namespace of the other.
pub const OF_TENANT: i8 = 4;

/// The stream asks about edges. It needs Describe on the cluster.
pub const TO_DESCRIBE: i8 = 0;
/// The stream changes edges or rules. It needs Alter on the cluster.
pub const TO_ALTER: i8 = 1;
/// The stream leads to a service. It needs Alter on the topic name `service.SITE.NAME` or `service.NAME`.
pub const TO_SERVICE: i8 = 2;

fields! {
    /// Changes one namespace. It needs Alter on the cluster.
    AlterNamespaceRequest {
        /// [`PREPARE`], [`CLAIM`], [`ADOPT`] or [`RELEASE`].
        action: i8,
        /// The prefix without its dot.
        name: String,
        /// The most partitions under the prefix. 0 keeps the current limit.
        partitions_max: i32,
        /// The most bytes of these partitions on one broker. 0 keeps the current limit.
        bytes_max: i64,
    }

    /// The response to AlterNamespace.
    AlterNamespaceResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }

    /// The last request of a connection. The client sends nothing until it has the response.
    OpenStreamRequest {
        /// [`TO_DESCRIBE`], [`TO_ALTER`] or [`TO_SERVICE`].
        purpose: i8,
        /// `SITE/NAME` or `NAME` for a service, and otherwise empty.
        service: String,
    }

    /// The response to OpenStream. Without an error, raw bytes follow in both directions.
    OpenStreamResponse {
        /// Kafka's error code. LISTENER_NOT_FOUND (72) means that this broker is neither a core nor an edge.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }
}

exchanges! {
    30060 "AlterNamespace": AlterNamespaceRequest => AlterNamespaceResponse;
    30061 "OpenStream": OpenStreamRequest => OpenStreamResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 2] = [(AlterNamespaceRequest::KEY, 0, 0), (OpenStreamRequest::KEY, 0, 0)];

/// Returns whether a text may name an edge or a service: up to 63 small letters, digits and hyphens, of which the first
/// is not a hyphen.
pub fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && !text.starts_with('-')
}

/// What the rule of one service allows one edge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServiceRights {
    /// The edge is among the providers.
    pub provides: bool,
    /// The edge is among the consumers.
    pub consumes: bool,
    /// The core is among the providers.
    pub reaches_core: bool,
}

/// The topic setting with the priority on the link: `normal`, `high`, or [`INHERITED_PRIORITY`].
pub const PRIORITY: &str = "tidemark.link.priority";
/// The priority that a mirror gives to the copy of a topic with high priority. It counts as high.
pub const INHERITED_PRIORITY: &str = "inherited";
/// The setting of topics and brokers that says whether a topic goes up: `auto`, `true` or `false`.
pub const GOES_UP: &str = "tidemark.link.mirror";
/// The broker settings with the bytes that a link may carry in a day, and in a month.
pub const BUDGETS: [&str; 2] = ["tidemark.link.budget.daily.bytes", "tidemark.link.budget.monthly.bytes"];
/// The message for a change that a user of the core has tried at an edge.
pub const DENIED_OVER_LINK: &str = "The edge link does not allow this, whatever the ACLs say. Do it at the site. If that runs with \
                                    --managed, `tidemark edge apply` in the core changes its settings and routes.";
