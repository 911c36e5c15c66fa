//! `/v1/groups/{group}/queues/{topic}/…`: work queues for HTTP clients. The bridge keeps no state. A lock lives on the
//! partition's leader, and its receipt leads there from any node.

pub(crate) mod receive;
mod request;
pub(crate) mod settle;
