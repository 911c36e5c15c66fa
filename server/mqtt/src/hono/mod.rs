//! Eclipse Hono's MQTT adapter. It keeps no sessions, and has fixed `topics`. `run` is the loop of a connection, `uplink`
//! handles what the device publishes, and `downlink` its subscriptions and commands.

mod downlink;
mod run;
mod topics;
mod uplink;

pub(crate) use run::DeviceConnection;
