//! Kafka's wire format: frames, headers, and the validation of a message's shape before it is decoded.
//!
//! `frame` reads and writes length-prefixed frames. `call` lists the requests, `response` has the shapes of their
//! responses, and `shape` validates bytes against a shape. `fields` reads and writes what kafka-protocol does not,
//! such as the subscriptions and assignments of `consumer_protocol`. `follower_lag` and `mirror` are Tidemark's
//! extensions, and `own_message` declares such messages. The crate opens no sockets.

#[doc(hidden)]
pub mod amount;
pub mod append;
pub mod backup;
pub mod batch_digest;
pub mod broker;
#[doc(hidden)]
pub mod broker_files;
mod call;
pub mod consumer_protocol;
pub mod continuation;
#[doc(hidden)]
pub mod controller_response;
pub mod copy_history;
#[doc(hidden)]
pub mod dead_ranges;
pub mod devices;
pub mod direct;
pub mod edge;
pub mod fields;
pub mod follower_lag;
pub mod frame;
pub mod health;
#[doc(hidden)]
pub mod lifetime;
pub mod mirror;
pub mod mqtt;
pub mod newest;
#[doc(hidden)]
pub mod own_message;
pub mod own_topics;
#[doc(hidden)]
pub mod payload;
pub mod progress;
pub mod queue;
#[doc(hidden)]
pub mod queue_admin;
pub mod queue_links;
mod response;
pub mod retries;
pub mod route;
#[doc(hidden)]
pub mod route_sources;
pub mod scram;
mod sealer;
mod secret;
pub mod shape;
pub mod share;
pub mod slice;
#[doc(hidden)]
pub mod slice_footer;
mod splice;
pub mod stored_queue;
pub mod streams;
#[doc(hidden)]
pub mod tenancy;
pub mod tiering;
pub mod topic_pattern;
#[doc(hidden)]
pub mod undo;
pub mod wanted_keys;
#[doc(hidden)]
pub mod wanted_records;
#[doc(hidden)]
pub mod whole_queue;
#[doc(hidden)]
pub mod zone;

pub use call::{AnswerError, Call, decode_answer, encode_request};
pub use fields::TOPIC_NAME_LEN_MAX;
pub use secret::Secret;
pub use splice::splice;

/// What a broker says about a change that it has dropped.
#[doc(hidden)]
pub const CHANGE_GIVEN_UP: &str = "the broker is impaired or has just been unreachable, so it has given the change up, \
                                   perhaps after a part of it; repeat the command, and see `tidemark cluster status` for the cause";

/// What a broker says about a token that may be right. Commands give other advice for it than for a wrong one.
#[doc(hidden)]
pub const KEYS_UNAVAILABLE: &str =
    "cannot be checked, because the broker cannot load the keys of the identity provider";
