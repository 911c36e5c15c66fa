//! Runs openraft's storage test suite on the log and the journal, with and without delayed syncs.

use std::time::Duration;

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};

use super::{
    gated_disk::{Gate, GatedDisk},
    *,
};
use crate::raft::consensus::{config::RaftTypes, state_machine::MemberStateMachine, store::LogStore};

struct Builder(Duration);

/// Closes the storage of one case.
struct Guard(Arc<Storage>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.close().unwrap();
    }
}

impl StoreBuilder<RaftTypes, LogStore, MemberStateMachine, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, MemberStateMachine), StorageError<RaftTypes>> {
        let gate = Gate::new(self.0);
        let storage = open_storage(Arc::new(GatedDisk { disk: fresh(), gate }), 0);
        let replica = make(&storage, ReplicaKind::Learner { node: NodeId::from(0) });
        Ok((Guard(storage), LogStore(Arc::clone(&replica)), MemberStateMachine(replica, Arc::default())))
    }
}

#[tokio::test]
async fn our_store_passes_openrafts_suite() {
    Suite::test_all(Builder(Duration::ZERO)).await.unwrap();
}

#[tokio::test]
#[ignore = "it takes long: .ci/run suites"]
async fn a_store_whose_syncs_come_late_passes_it_too() {
    Suite::test_all(Builder(Duration::from_millis(3))).await.unwrap();
}
