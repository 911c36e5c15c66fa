//! Creates the modules of a broker, connects them, and shuts them down in order.
//!
//! It builds the image from the metadata log, lets the controller write to that log, and makes the partitions follow
//! the image. It starts the listeners and the tasks for retention, compaction and key reloads.

mod certificates;
mod cluster;
mod error;
mod local_access;
mod local_connector;
mod local_link;
mod local_state;
mod local_tables;
mod metadata_log;
mod metrics_page;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod node;
mod ports;
pub mod recover;
mod routes;
mod undo;
mod voters;

pub use certificates::CertificateWatch;
pub use error::{RunError, StartError};
pub use local_access::LocalAccess;
pub use local_connector::{BridgeStream, LOCAL_BOOTSTRAP, LocalConnector};
pub use local_link::LocalLink;
pub use local_state::LocalState;
pub use node::Node;
pub use routes::{DueRoute, LocalRoutes};
