//! Lets a new commit index wait for the next append to the follower.
//!
//! openraft sends an empty append after each commit, which doubles the messages of a partition whose batches come one at a
//! time. A follower needs the index soon only if it serves reads, or if the entry changes its state.

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use super::config::RaftTypes;

type Request = AppendEntriesRequest<RaftTypes>;

/// Holds back an empty append that follows records, until the time that `due` returns. A later append has at least its
/// commit index, and replaces it. openraft matches responses by their log ids, so it does not miss one.
pub(super) fn deferred(
    appends: impl Stream<Item = Request> + Unpin,
    due: impl Fn() -> Option<Instant> + Copy,
) -> impl Stream<Item = Request> {
    stream::unfold((appends.fuse(), false), move |(mut appends, follows_records)| async move {
        let mut append = appends.next().await?;
        let due = (follows_records && append.entries.is_empty()).then(due).flatten();
        while let Some(due) = due.filter(|_| append.entries.is_empty())
            && let Ok(Some(next)) = timeout_at(due, appends.next()).await
        {
            append = next;
        }
        let has_only_records = append.entries.iter().all(|entry| entry.payload.has_records());
        let follows_records = if append.entries.is_empty() { follows_records } else { has_only_records };
        Some((append, (appends, follows_records)))
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::entry::RaftEntry;

    use super::*;
    use crate::raft::{
        consensus::{
            config::Vote,
            entry::{Effect, Entry, Frame, Payload},
            member::log_id,
        },
        node_id::NodeId,
    };

    /// Takes the milliseconds before each append and its entry. Returns the number and the time of each that is sent.
    async fn sent(appends: Vec<(u64, Option<Effect>)>) -> Vec<(u64, u128)> {
        let begun = Instant::now();
        let appends = stream::iter((0..).zip(appends)).then(|(number, (ms, effect))| async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            let entry = |effect| Entry::new(log_id(1, 1), Payload::Frame(Frame { effect, ..Frame::default() }));
            let (vote, entries) = (Vote::new(1, NodeId::default()), Vec::from_iter(effect.map(entry)));
            Request { vote, prev_log_id: None, entries, leader_commit: Some(log_id(1, number)) }
        });
        let appends = deferred(Box::pin(appends), || Some(Instant::now() + Duration::from_millis(250)));
        appends.map(|append| (append.leader_commit.unwrap().index, begun.elapsed().as_millis())).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_of_records_travels_with_the_next_ones_or_when_it_is_due() {
        let batch = |ms| (ms, Some(Effect::Batch));
        let appends = vec![batch(0), (1, None), batch(100), (1, None), (1, None), batch(1000)];
        assert_eq!(sent(appends).await, [(0, 0), (2, 101), (4, 352), (5, 1103)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_and_the_commit_of_a_command_do_not_wait() {
        let appends = vec![(0, None), (1, Some(Effect::LogStart(5))), (1, None), (100, None)];
        assert_eq!(sent(appends).await, [(0, 0), (1, 1), (2, 2), (3, 102)]);
    }
}
