//! Bytes on the wire: frames, headers, and the shape walk that judges a message before it is decoded.
//!
//! `frame` reads and writes length-prefixed frames, `call` is the table of requests with the shapes of their answers
//! (`answer`), `shape` the walk, `follower_lag` a field of our own, `mirror` requests of our own (in the form of `own_message`),
//! `consumer_protocol` what consumers of a group tell each other through their coordinator. Not here: sockets, and what the fields
//! mean.

mod answer;
pub mod append;
pub mod batch_digest;
mod call;
pub mod consumer_protocol;
pub mod follower_lag;
pub mod frame;
pub mod mirror;
mod own_message;
pub mod scram;
mod secret;
pub mod shape;

pub use call::{AnswerError, Call, decode_answer, encode_request};
pub use secret::Secret;
