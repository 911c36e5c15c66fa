//! The members that the metadata wants of a group that changes, and whether this broker, which leads it, has made them so. Not here:
//! making them (`raft`), who wants them (`controller`).

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::{metadata::Replica, raft::NodeId};

/// What a partition's group is on its way to.
///
/// That a group consists of the members that are wanted says nothing by itself: they may have been wanted before others were, whom an
/// older leader is about to let in. A change that was committed after the metadata said so does.
#[derive(Debug, Default)]
pub(super) struct ReassignmentTarget(Mutex<TargetState>);

#[derive(Debug, Default)]
struct TargetState {
    target: Option<Vec<Replica>>,
    /// In which leader epoch it was reached.
    reached_in: Option<i32>,
}

impl ReassignmentTarget {
    /// Follows the metadata: told of each target, in turn.
    pub fn follow(&self, target: Option<&Vec<Replica>>) {
        let mut state = self.lock();
        if state.target.as_ref() != target {
            *state = TargetState { target: target.cloned(), reached_in: None };
        }
    }

    /// The leader of this epoch has made these its members.
    pub fn reach(&self, leader_epoch: i32, members: &[NodeId]) {
        let mut state = self.lock();
        let is_target = |target: &Vec<Replica>| target.iter().copied().map(NodeId::from).eq(members.iter().copied());
        if state.target.as_ref().is_some_and(is_target) {
            state.reached_in = Some(leader_epoch);
        }
    }

    /// The members that are wanted, if the leader of this epoch has made them so; otherwise none.
    pub fn reached(&self, leader_epoch: i32) -> Vec<Replica> {
        let state = self.lock();
        let reached = state.target.as_ref().filter(|_| state.reached_in == Some(leader_epoch));
        reached.cloned().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, TargetState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::first_replicas;

    #[test]
    fn a_target_is_reached_after_it_was_set_and_by_one_leader() {
        let (reassignment, old, new) =
            (ReassignmentTarget::default(), first_replicas(&[1, 2]), first_replicas(&[1, 3]));
        let nodes = |replicas: &[Replica]| replicas.iter().copied().map(NodeId::from).collect::<Vec<_>>();
        reassignment.reach(4, &nodes(&old));
        reassignment.follow(Some(&new));
        assert!(reassignment.reached(4).is_empty());
        reassignment.reach(4, &nodes(&new));
        assert_eq!((reassignment.reached(4), reassignment.reached(5)), (new.clone(), Vec::new()));
        reassignment.follow(Some(&old));
        reassignment.reach(4, &nodes(&new));
        assert!(reassignment.reached(4).is_empty(), "they are not wanted any more");
        reassignment.reach(4, &nodes(&old));
        reassignment.follow(Some(&old));
        assert_eq!(reassignment.reached(4), old, "the image changed elsewhere");
        reassignment.follow(Some(&new));
        reassignment.follow(Some(&old));
        assert!(reassignment.reached(4).is_empty(), "others were wanted meanwhile");
    }
}
