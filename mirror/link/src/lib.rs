//! The link between an edge and its core: one outbound TLS connection that carries both mirrors and named services.
//!
//! The crate reaches its broker only through [`Host`]. It is public only so that the program can assemble it. A module
//! imports only those further down in this table.
//!
//! | module | purpose |
//! | --- | --- |
//! | `link`, `operator`, `fuzz` | runs both roles in a broker; the client for commands; the parsers for the fuzzer |
//! | `core_role`, `edge_role` | accepts edges and routes streams; dials the core and runs the mirrors |
//! | `site_log` | what a managed site shows about its process |
//! | `site`, `port` | what both roles of a broker share; a local port that leads to a service |
//! | `backends` | the services of this site that cannot be reached |
//! | `config`, `overview` | the settings; what commands and metrics show |
//! | `message`, `tls`, `token`, `proxy` | what is sent on the connection, and how it is opened |
//! | `mux`, `packed`, `rows` | many streams on one connection; their compression; JSON in a compacted table |
//! | `host` | the broker |
//! | `settings` | the documents with which a core configures its sites |
//! | `key` | keys and their sealing |
//! | `error`, `tasks` | the error type; the only place that starts a task |

mod backends;
mod config;
pub mod copies;
mod core_role;
mod early_stream;
mod edge_role;
mod error;
pub mod fuzz;
mod host;
mod key;
mod link;
mod message;
mod mux;
mod operator;
mod overview;
mod packed;
mod port;
mod proxy;
mod rows;
pub mod settings;
mod site;
mod site_log;
mod tasks;
mod tls;
mod token;

pub use config::{Exposed, KAFKA, LinkConfig, check_service};
pub use edge_role::Visitor;
#[doc(hidden)]
pub use edge_role::placeholder_certificate;
pub use error::{ErrorKind, LinkError};
pub use host::{BrokerView, Caller, ClusterView, Host, Incoming, Limits, RightsOfEdge, TopicView, Wire};
pub use link::{Link, LinkPorts};
pub use message::{Change, Health, Invitation, Rule};
pub use operator::Operator;
#[doc(hidden)]
pub use overview::REPLACED;
pub use overview::{EdgeDescription, EdgeState, Knock, Overview, Uplink, is_about_outage};
pub use port::{Bind, ServicePort};
pub use proxy::Proxy;
#[doc(hidden)]
pub use site_log::SiteLog;
pub use token::Token;
