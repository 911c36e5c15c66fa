//! WebSocket (RFC 6455) on any port of a protocol: `upgrade` answers the request, and `frames` turns the rest into bytes.

mod frames;
#[cfg(test)]
mod tests;
mod upgrade;

pub use upgrade::WebSocketRules;
pub(crate) use upgrade::accept;
