//! Joins the APIs into one server. `server` handles connections, and `router` has the table of all routes.
//!
//! `health` and `openapi` describe the bridge itself, and `metrics_server` serves a port without a bridge.

mod health;
mod metrics_server;
mod openapi;
mod port;
mod router;
#[allow(clippy::module_inception)]
mod server;

pub use metrics_server::{serve_metrics, serve_while_starting};
pub use port::Port;
pub use server::{serve, serve_embedded, serve_in, serve_on};

#[cfg(test)]
mod tests;
