//! Continues a stored session where it was, also if the rules have changed in the meantime.

use std::sync::Arc;

use tidemark_client::{Position, admin::OffsetSpec, wire::health::Loss};

use super::{
    ahead::Cursor,
    hub::{Feeds, Hub, Snapshot, beginning},
    outbox::{OwnPosition, Subscriber, Subscription},
};
use crate::{
    former_rules::{Offsets, PartitionId, RuleChange},
    identity::Identity,
    rules,
};

/// The epoch of a session's last connection, and its positions.
pub(crate) type Stored<'a> = (i64, &'a [(PartitionId, Position)]);

impl Identity {
    /// Chooses the former rules that a session still needs.
    pub fn adopt_former_rules(&mut self, stored: Option<Stored<'_>>) {
        let is_behind = |change: &RuleChange, (epoch, positions): Stored<'_>| {
            epoch <= change.epoch_max
                || positions
                    .iter()
                    .any(|(own, position)| change.ends.get(own).is_some_and(|end| position.offset < *end))
        };
        let is_needed = |change: &Arc<RuleChange>| {
            !change.pending.is_empty() || stored.is_some_and(|stored| is_behind(change, stored))
        };
        self.former = self.rule_changes().into_iter().filter(is_needed).collect();
    }

    /// Gives a session a position in each partition that it reads now. It must be stored with the new epoch.
    pub fn add_first_positions(
        &self,
        subscriptions: &[Subscription],
        epoch: i64,
        read: &Feeds,
        positions: &mut Vec<(PartitionId, Position)>,
    ) {
        for (&partition, (topic, _)) in read.iter().take_while(|_| !self.former.is_empty()) {
            if positions.iter().all(|(own, _)| *own != partition) {
                positions.push((
                    partition,
                    Position {
                        offset: self.first_offset(subscriptions, epoch, topic, partition),
                        ..beginning(partition)
                    },
                ));
            }
        }
    }

    /// Returns where a session begins in a partition in which it has no position. That is the beginning if the partition
    /// has appeared in the meantime, and otherwise the change of the rules that has led the session there.
    fn first_offset(&self, subscriptions: &[Subscription], epoch: i64, topic: &str, partition: PartitionId) -> i64 {
        let leads_there = |change: &RuleChange| {
            subscriptions
                .iter()
                .flat_map(|one| change.rules.targets(&one.filter))
                .any(|target| rules::includes(&target.topic, topic))
        };
        let (earlier, missed) = self.former.split_at(self.former.partition_point(|change| change.epoch_max < epoch));
        let left = earlier.iter().filter(|change| change.pending.is_empty()).map(|change| &change.ends);
        let entered = missed.iter().take_while(|change| !leads_there(change)).map(|change| &change.starts);
        left.chain(entered).filter_map(|offsets| offsets.get(&partition).copied()).max().unwrap_or(0)
    }
}

impl Hub {
    /// Continues a session, and returns what the table of retained messages must have for it.
    pub fn resume(
        &self,
        subscriber: &Arc<Subscriber>,
        Snapshot { subscriptions, positions: stored, sent_ahead }: Snapshot,
        ends: &Feeds,
    ) -> Offsets {
        let (mut state, identity) = (self.state.lock(), &subscriber.identity);
        self.register(&mut state, subscriber, &subscriptions, ends);
        let (mut outbox, feeds) = (subscriber.outbox.lock(), state.feeds_of(&identity.patterns(&subscriptions)));
        let sent_ahead = sent_ahead.filter(|(run, _)| *run == self.run).map(|(_, end)| end).unwrap_or_default();
        outbox.cursor = Cursor {
            lacks_from: (!subscriptions.is_empty()).then_some(sent_ahead),
            connected_at: state.ahead.released,
            out_of_turn: None,
        };
        let end_of = |partition: &PartitionId| ends.get(partition).map_or(0, |(_, end)| end.offset);
        for (partition, of_feed) in feeds.iter().copied() {
            let position = stored.iter().find(|(own, _)| *own == partition).map_or(beginning(partition), |own| own.1);
            if position != of_feed {
                // A fetch also shows whether the log still has the position.
                outbox.own_positions.push(OwnPosition {
                    partition,
                    position,
                    is_behind: true,
                    connected_at: end_of(&partition),
                });
            }
        }
        // A name's messages in its former topic come before those in its new one.
        for change in &identity.former {
            let start =
                |partition: &PartitionId| change.starts.get(partition).map_or(0, |start| end_of(partition).min(*start));
            outbox
                .add_barrier(feeds.iter().map(|(partition, _)| (*partition, start(partition))).collect(), &state.feeds);
        }
        // So do those in its former partition, if the topic has gained partitions.
        let is_new = |partition: &PartitionId| partition.1 > 0 && stored.iter().all(|(own, _)| own != partition);
        if feeds.iter().any(|(partition, _)| is_new(partition)) {
            let earlier =
                feeds.iter().map(|(partition, _)| (*partition, if is_new(partition) { 0 } else { end_of(partition) }));
            outbox.add_barrier(earlier.collect(), &state.feeds);
        }
        outbox.subscriptions = subscriptions;
        if outbox.subscriptions.iter().all(|one| one.retained_cursor.is_none()) {
            return Offsets::new();
        }
        let starts: Offsets =
            feeds.iter().map(|(partition, of_feed)| (*partition, of_feed.offset.max(end_of(partition)))).collect();
        outbox.add_barrier(starts.clone(), &state.feeds);
        starts
    }

    /// Reports the records that a session leaves behind, because a release without a record of its rules has stored it.
    pub async fn report_abandoned(&self, identity: &Identity, stored: &[(PartitionId, Position)], read: &Feeds) {
        let (cluster, changes) = (&self.services.cluster, identity.rule_changes());
        let is_known = |partition| {
            read.contains_key(partition) || changes.iter().any(|change| change.ends.contains_key(partition))
        };
        for (partition @ (topic_id, index), position) in stored {
            if !is_known(partition)
                && let Some((topic, _)) =
                    cluster.broker.topics_under("").into_iter().find(|(_, view)| view.id == *topic_id)
                && cluster
                    .client
                    .list_offset(&topic, *index, OffsetSpec::Latest)
                    .await
                    .is_ok_and(|end| end.offset > Some(position.offset))
            {
                let message = format!(
                    "subscribers such as {identity} may have missed messages in {topic}-{index} from offset {} on, because \
                     --mqtt-map has changed together with the release",
                    position.offset
                );
                self.services.warn(format_args!("{message}"));
                cluster.broker.report_loss(Loss::new(format!("mqtt-rules/{topic}/{index}"), message));
            }
        }
    }
}
