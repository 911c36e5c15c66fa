//! Tracks the target replicas of a reassignment, and whether this broker has reached them as the leader. `controller`
//! chooses the target, and `raft` changes the members.

use tidemark_system::Mutex;

use crate::{metadata::Replica, raft::NodeId};

/// The target of a partition's reassignment.
///
/// It is not enough that the current members equal the target: an older leader may be about to add the members of an
/// earlier target. Only a change that was committed after the target was set counts.
#[derive(Debug, Default)]
pub(super) struct ReassignmentTarget(Mutex<TargetState>);

#[derive(Debug, Default)]
struct TargetState {
    target: Option<Vec<Replica>>,
    /// The leader epoch in which the target was reached.
    reached_in: Option<i32>,
}

impl ReassignmentTarget {
    /// Sets the target. This must be called for every target in the metadata, in order.
    pub fn follow(&self, target: Option<&Vec<Replica>>) {
        let mut state = self.0.lock();
        if state.target.as_ref() != target {
            *state = TargetState { target: target.cloned(), reached_in: None };
        }
    }

    /// Records that the leader of this epoch has committed these members.
    pub fn reach(&self, leader_epoch: i32, members: &[NodeId]) {
        let mut state = self.0.lock();
        let is_target = |target: &Vec<Replica>| target.iter().copied().map(NodeId::from).eq(members.iter().copied());
        if state.target.as_ref().is_some_and(is_target) {
            state.reached_in = Some(leader_epoch);
        }
    }

    /// Returns the target if it was reached in this leader epoch, and otherwise an empty list.
    pub fn reached(&self, leader_epoch: i32) -> Vec<Replica> {
        let state = self.0.lock();
        let reached = state.target.as_ref().filter(|_| state.reached_in == Some(leader_epoch));
        reached.cloned().unwrap_or_default()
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
        assert!(reassignment.reached(4).is_empty(), "the target has changed");
        reassignment.reach(4, &nodes(&old));
        reassignment.follow(Some(&old));
        assert_eq!(reassignment.reached(4), old, "the image changed elsewhere");
        reassignment.follow(Some(&new));
        reassignment.follow(Some(&old));
        assert!(reassignment.reached(4).is_empty(), "the target was different in between");
    }
}
