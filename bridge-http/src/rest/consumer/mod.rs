//! Version 2: consumer instances, which are consumers that the bridge runs on behalf of HTTP clients.
//!
//! `routes` parses a request into a `command`. If the `registry` of this node has the instance, the instance's task
//! executes the command (`instance`, `poll`). Otherwise, `forward` sends the request to the node that has it.

mod awaited;
mod command;
mod forward;
mod instance;
mod poll;
mod registry;
mod routes;
mod settings;

pub(crate) use registry::Instances;
pub(super) use routes::routes;
