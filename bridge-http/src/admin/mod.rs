//! The routes below `/v1/admin`, which the console uses. Each runs with the caller's own client, so the brokers apply its
//! permissions. `routes` is the table, and `call` has what all handlers share.

mod access;
mod call;
mod copying;
mod edges;
mod groups;
mod mqtt;
mod queue_records;
mod routes;
mod topics;

pub(crate) use routes::routes;
