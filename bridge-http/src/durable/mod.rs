//! The Durable Streams protocol under `/v1/ds/{stream}`. `docs/durable-streams.md` describes it for users.
//!
//! A stream is the one partition of the topic `ds.NAME`. Each write is one batch, whose last record carries the
//! stream's new state in a header. A bridge validates a request against the state that it read from the log, and
//! appends only if the log still ends there. Therefore any number of bridges can serve the same stream.

mod append;
mod chunk;
mod content;
mod create;
mod events;
mod fork;
mod protocol;
mod read;
mod remove;
mod routes;
mod state;
mod stream;

pub(crate) use routes::routes;
