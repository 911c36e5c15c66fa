//! The members of a share group: heartbeats, epochs and sessions. A partition is never revoked first, because several
//! members may read it.

use uuid::Uuid;

use super::{assign::assign, group::Group, record::ShareKey};
use crate::group::{GroupError, LEAVES, consumer::Topics, shard::OperationContext};

/// The most topic names that a group remembers, so that its record fits into a batch.
const TOPICS_MAX: usize = 3000;

/// A ShareGroupHeartbeat request. `None` means that a field has not changed.
#[derive(Debug, Clone, Default)]
#[doc(hidden)]
pub struct ShareHeartbeat {
    pub member_id: String,
    pub member_epoch: i32,
    pub rack_id: Option<String>,
    /// The subscription, sorted.
    pub topics: Option<Vec<String>>,
    pub client_id: String,
    pub client_host: String,
}

/// The partitions of each topic.
pub(crate) type Assignment = Vec<(Uuid, Vec<i32>)>;

/// A member of a share group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct ShareMember {
    pub id: String,
    pub epoch: i32,
    /// The member still has this epoch if a response was lost.
    pub(super) previous_epoch: i32,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: Vec<String>,
    /// What the member was told last.
    pub assigned: Assignment,
    /// What it is told at its next heartbeat.
    pub(super) target: Assignment,
    pub(super) expires_ms: u64,
}

impl ShareMember {
    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.binary_search_by(|name| name.as_str().cmp(topic)).is_ok()
    }
}

impl Group {
    pub(super) fn place_of(&self, member_id: &str) -> Result<usize, usize> {
        self.members.binary_search_by(|member| member.id.as_str().cmp(member_id))
    }

    /// Returns the member's epoch, and its assignment unless it knows that already.
    pub(super) fn heartbeat(
        &mut self,
        request: ShareHeartbeat,
        at: OperationContext<'_>,
    ) -> Result<(i32, Option<Assignment>), GroupError> {
        let ShareHeartbeat { member_id, member_epoch, rack_id, topics: subscription, client_id, client_host } = request;
        let is_new = |name: &&String| self.topics.binary_search_by(|seen| seen.name.cmp(name)).is_err();
        if subscription.iter().flatten().filter(is_new).count() > TOPICS_MAX.saturating_sub(self.topics.len()) {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let place = match self.place_of(&member_id) {
            Ok(place) if member_epoch == LEAVES => {
                self.remove(place);
                return Ok((LEAVES, None));
            }
            Ok(place) => place,
            Err(_) if member_epoch != 0 => return Err(GroupError::UnknownMemberId),
            Err(_) if self.members.len() >= at.config.share.group_size_max => {
                return Err(GroupError::GroupMaxSizeReached);
            }
            Err(place) => {
                self.members.insert(place, ShareMember { id: member_id.clone(), ..ShareMember::default() });
                place
            }
        };
        if ![0, self.members[place].epoch, self.members[place].previous_epoch].contains(&member_epoch) {
            return Err(GroupError::FencedMemberEpoch);
        }
        self.keep_session(place, at);
        let (topics, before, is_full) = (at.config.topics(), self.members[place].clone(), subscription.is_some());
        let changed = subscription.filter(|names| *names != before.topics);
        let has_new_epoch = changed.is_some();
        if let Some(names) = changed {
            for name in &names {
                self.first_sight(name, &topics);
            }
            self.members[place].topics = names;
            self.raise_epoch();
        }
        if self.assigned_for != Some(topics.version()) {
            if self.assign_targets(&topics) && !has_new_epoch && self.members.iter().any(|one| one.epoch == self.epoch)
            {
                self.raise_epoch();
            }
            self.assigned_for = Some(topics.version());
        }
        let member = &mut self.members[place];
        (member.client_id, member.client_host, member.rack_id) =
            (client_id, client_host, rack_id.or(member.rack_id.take()));
        if member.epoch != self.epoch {
            (member.previous_epoch, member.epoch, member.assigned) = (member_epoch, self.epoch, member.target.clone());
        }
        let is_news = is_full || member_epoch != before.epoch || member.assigned != before.assigned;
        let answer = (member.epoch, is_news.then(|| member.assigned.clone()));
        if *member != before {
            self.changed(ShareKey::Member(member_id));
        }
        Ok(answer)
    }

    /// Returns whether a target has changed.
    fn assign_targets(&mut self, topics: &Topics) -> bool {
        let mut targets = vec![Assignment::new(); self.members.len()];
        for (name, topic) in self.topics.iter().filter_map(|seen| Some((&seen.name, topics.get(&seen.name)?))) {
            let (mut places, mut before) = (Vec::new(), Vec::new());
            for (place, member) in self.members.iter().enumerate().filter(|(_, member)| member.subscribes_to(name)) {
                places.push(place);
                before.push(
                    member
                        .target
                        .iter()
                        .find(|(id, _)| *id == topic.id)
                        .map(|(_, held)| held.clone())
                        .unwrap_or_default(),
                );
            }
            for (place, partitions) in places.into_iter().zip(assign(topic.partitions as usize, &before)) {
                targets[place].push((topic.id, partitions));
            }
        }
        let mut has_changed = false;
        for (member, target) in self.members.iter_mut().zip(targets) {
            has_changed |= member.target != target;
            member.target = target;
        }
        has_changed
    }

    pub(super) fn raise_epoch(&mut self) {
        (self.epoch, self.assigned_for) = (self.epoch.checked_add(1).unwrap_or(1), None);
        self.changed(ShareKey::Group);
    }

    fn remove(&mut self, place: usize) {
        let member = self.members.remove(place);
        self.changed(ShareKey::Member(member.id));
        self.raise_epoch();
    }

    fn keep_session(&mut self, place: usize, at: OperationContext<'_>) {
        let expires_ms = at.now.mono_ms + at.config.share_settings(&self.id).numbers.session_timeout_ms as u64;
        self.members[place].expires_ms = expires_ms;
        self.due_ms = Some(self.wakes_ms().min(expires_ms));
    }

    /// Starts the sessions of members that were just loaded, and removes the members whose session has ended.
    pub(super) fn tick(&mut self, at: OperationContext<'_>) {
        for place in (0..self.members.len()).rev() {
            match self.members[place].expires_ms {
                0 => self.keep_session(place, at),
                expires_ms if expires_ms <= at.now.mono_ms => {
                    tracing::info!(
                        group = self.id,
                        member = self.members[place].id,
                        "a member of a share group has stopped sending heartbeats"
                    );
                    self.remove(place);
                }
                _ => {}
            }
        }
        self.due_ms = self.members.iter().map(|member| member.expires_ms).min();
    }
}
