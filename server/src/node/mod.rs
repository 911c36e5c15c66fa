//! Builds the rooms, joins them, and shuts them down in order.
//!
//! Here the metadata's log becomes an image, the controller writes to it, and partitions follow the image. Tasks: one per
//! listener, one for retention. Not here: any decision of a room.

mod certificates;
mod cluster;
mod error;
mod local_connector;
mod metadata_log;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod node;
mod ports;
pub mod recover;
mod voters;

pub use certificates::CertificateWatch;
pub use error::{RunError, StartError};
pub use local_connector::{BridgeStream, LOCAL_BOOTSTRAP, LocalConnector};
pub use node::Node;
