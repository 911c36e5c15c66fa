//! HTTP itself: what is the same for every API, from the bytes of a connection to the values of headers.
//!
//! `guard` checks the bytes before hyper parses them, and `error` maps every error to a response. Nothing here knows a
//! route.

pub(crate) mod body;
pub(crate) mod coding;
pub(crate) mod credential;
pub(crate) mod error;
pub(crate) mod etag;
pub(crate) mod guard;
pub(crate) mod headers;
pub(crate) mod keep_alive;
pub(crate) mod media_type;
pub(crate) mod occupancy;
pub(crate) mod origin;
pub(crate) mod path;
pub(crate) mod percent;
pub(crate) mod piecewise;
pub(crate) mod preferences;
pub(crate) mod proxy;
pub(crate) mod query;
pub(crate) mod schema;
pub(crate) mod timestamp;
