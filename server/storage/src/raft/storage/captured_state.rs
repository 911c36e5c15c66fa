//! The state of one replica as captured for a checkpoint. `checkpoint` schedules checkpoints, and `journal` encodes
//! them.

use tidemark_system::MutexGuard;

use crate::{
    journal::Lsn,
    log::{Capture, Log, LogEnd, LogError},
    raft::consensus::RecoveredMember,
};

/// A log's files that are about to be synced. It holds a lock, so that no other caller assumes that they are synced
/// already.
pub(in crate::raft) struct CaptureGuard<'a> {
    pub capture: Capture,
    pub lsn: Lsn,
    pub unjournaled: bool,
    pub member: Option<RecoveredMember>,
    /// Whether appends wait for the lock.
    pub is_awaited: bool,
    pub _syncing: MutexGuard<'a, ()>,
}

impl CaptureGuard<'_> {
    /// How many syncs [`Self::sync`] makes.
    pub fn sync_count(&self) -> usize {
        self.capture.sync_count()
    }

    /// Syncs the captured files.
    pub fn sync(&self) -> Result<(), LogError> {
        self.capture.sync()
    }

    /// The state that a checkpoint may record once the files are synced.
    pub fn captured(&self) -> CapturedState {
        let Capture { end, log_start_offset, quarantined, .. } = &self.capture;
        let (end, log_start_offset, quarantined) = (*end, *log_start_offset, quarantined.clone());
        let (lsn, unjournaled, member) = (self.lsn, self.unjournaled, self.member.clone());
        CapturedState { end, log_start_offset, quarantined, lsn, unjournaled, member }
    }
}

/// The state of a replica that a checkpoint may record.
#[derive(Debug, Clone)]
pub(in crate::raft) struct CapturedState {
    pub end: LogEnd,
    pub log_start_offset: i64,
    pub quarantined: Vec<(i64, i64)>,
    /// The replica's journal records below this position are in the synced segments.
    pub lsn: Lsn,
    pub unjournaled: bool,
    /// The Raft state, unless the replica is solo.
    pub member: Option<RecoveredMember>,
}

impl CapturedState {
    /// The first segment that recovery from this checkpoint needs, even if the log start offset passes it.
    pub fn kept_from(&self) -> i64 {
        if self.unjournaled { self.end.segment_base_offset } else { i64::MAX }
    }

    /// The state of a replica whose log is not known yet.
    pub fn nothing(lsn: Lsn) -> Self {
        let (end, quarantined) = (LogEnd::default(), Vec::new());
        Self { end, log_start_offset: 0, quarantined, lsn, unjournaled: false, member: None }
    }

    /// The state of a log whose later changes are in the journal from `lsn` on.
    pub fn of(log: &Log, lsn: Lsn) -> Self {
        let (end, log_start_offset, quarantined) = (log.end(), log.log_start_offset(), log.quarantined().to_vec());
        Self { end, log_start_offset, quarantined, lsn, unjournaled: false, member: None }
    }
}
