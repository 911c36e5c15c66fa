//! What the handlers of share groups have in common, and the connection of `queue` to the cluster.

mod access;
mod acknowledgements;
mod fetch;
mod leaders;
pub(super) mod letter_owner;
mod results;
mod services;
pub(super) mod stored_queue;

pub(super) use access::{ShareError, authorize, authorize_for_links, ids, open, open_one, start_of};
pub(super) use acknowledgements::{MEMBER_ID_LEN_MAX, acknowledge, session};
pub(super) use fetch::ShareFetch;
pub(super) use leaders::ask_leaders;
pub(super) use results::PartitionResults;
pub(crate) use services::serve_queues;
