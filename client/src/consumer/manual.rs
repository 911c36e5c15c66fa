//! The background task of a consumer whose user assigns the partitions. It takes the place of `member`.

use std::sync::Arc;

use super::{
    member::Member,
    membership::{Assignment, Membership},
    start_offsets,
};
use crate::admin::Committer;

/// Looks up the start offsets of `partitions` and passes them to the consumer, without joining the group.
pub(super) async fn run(member: Member, partitions: Vec<(String, i32)>) {
    let Member { client, coordinator, config, membership, mut poll_state, .. } = member;
    let consumer_dropped = async move { while poll_state.changed().await.is_ok() {} };
    let found = tokio::select! {
        found = start_offsets::find(&client, &coordinator, &config, &partitions) => found,
        () = consumer_dropped => return,
    };
    membership.send_replace(match found {
        Ok(places) => Membership::Reading(Arc::new(Assignment { committer: Committer::OUTSIDE, places })),
        Err(error) => Membership::Failed(error),
    });
}
