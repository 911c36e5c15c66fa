//! The background task of a consumer whose user assigns the partitions. It takes the place of `member`.

use std::sync::Arc;

use super::{
    beginning,
    member::Member,
    standing::{Assignment, Standing},
};
use crate::admin::Committer;

/// Looks up the start offsets of `partitions` and passes them to the consumer, without joining the group.
pub(super) async fn run(member: Member, partitions: Vec<(String, i32)>) {
    let Member { client, coordinator, config, standing, mut attention, .. } = member;
    let consumer_dropped = async move { while attention.changed().await.is_ok() {} };
    let found = tokio::select! {
        found = beginning::find(&client, &coordinator, &config, &partitions) => found,
        () = consumer_dropped => return,
    };
    standing.send_replace(match found {
        Ok(places) => Standing::Reading(Arc::new(Assignment { who: Committer::OUTSIDE, places })),
        Err(error) => Standing::Failed(error),
    });
}
