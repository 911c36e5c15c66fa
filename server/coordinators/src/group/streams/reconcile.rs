//! Moves a member towards its target. It gives up tasks first, and gets a task only after its previous owner has let go.

use std::collections::BTreeSet;

use tidemark_wire::streams::stored::{HeldTask, Member, Task};

use super::group::Group;

/// Returns the tasks that a member has and may keep.
pub(super) fn assigned(member: &Member) -> impl Iterator<Item = Task> + Clone {
    member.held.iter().filter(|held| !held.is_revoked).map(|held| held.task)
}

impl Group {
    pub(super) fn is_reconciled(&self, member: &Member) -> bool {
        member.epoch == self.epochs.assignment_epoch
            && member.held.len() == member.target.len()
            && assigned(member).eq(member.target.iter().copied())
    }

    /// `owned` has the tasks that the member reports. Without a report, it still has all of them.
    pub(super) fn reconcile(&mut self, id: &str, owned: Option<&BTreeSet<Task>>) {
        let Some(mut member) = self.members.get(id).filter(|member| !self.is_reconciled(member)).cloned() else {
            return;
        };
        if !drop_revoked(&mut member, owned) {
            return;
        }
        if let Some(session) = self.sessions.get_mut(id) {
            session.revoked_by_ms = None;
        }
        member.held.iter_mut().for_each(|held| held.is_revoked = member.target.binary_search(&held.task).is_err());
        if drop_revoked(&mut member, owned) {
            let epoch = self.epochs.assignment_epoch;
            let free = self.free_tasks(id, &member);
            member.held.extend(free.into_iter().map(|task| HeldTask { task, since_epoch: epoch, is_revoked: false }));
            member.held.sort_unstable_by_key(|held| held.task);
            if member.epoch != epoch {
                (member.previous_epoch, member.epoch) = (member.epoch, epoch);
            }
        }
        self.put(id, Some(member));
    }

    /// Returns the rest of a member's target, without the tasks that another member still runs or whose directory of state
    /// another member of the same process has locked.
    fn free_tasks(&self, id: &str, member: &Member) -> BTreeSet<Task> {
        let lacks = |task: &Task| member.held.binary_search_by_key(task, |held| held.task).is_err();
        let mut free: BTreeSet<Task> = member.target.iter().copied().filter(lacks).collect();
        for (_, other) in self.members.iter().filter(|(other, _)| *other != id) {
            if free.is_empty() {
                break;
            }
            let is_same_process = other.process_id == member.process_id;
            for HeldTask { task, .. } in &other.held {
                if is_same_process || !task.is_standby {
                    free.remove(task);
                }
                if is_same_process {
                    free.remove(&Task { is_standby: !task.is_standby, ..*task });
                }
            }
        }
        free
    }
}

/// Forgets the revoked tasks once the member has given up all of them, and returns whether it has.
fn drop_revoked(member: &mut Member, owned: Option<&BTreeSet<Task>>) -> bool {
    let is_kept = |held: &HeldTask| held.is_revoked && owned.is_none_or(|owned| owned.contains(&held.task));
    let has_given_up = !member.held.iter().any(is_kept);
    member.held.retain(|held| !(has_given_up && held.is_revoked));
    has_given_up
}
