//! Why a selected topic is not copied, and when the target is asked about it again. Each question costs bytes on the
//! link, so the pauses grow while the answer stays the same.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::{
    backlog::Backlog,
    links::CopyHandle,
    standby::Standby,
    supervision::{QUIET_INTERVAL, RETRY_PAUSE},
};
use crate::pace::POLL_PAUSE_MAX;

/// A promoted topic changes only through a failback, which shows at the source first, or through its deletion.
const PROMOTED_PAUSE_MAX: Duration = Duration::from_secs(300);

/// Why a selected topic is not copied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("another mirror process has taken it over; this one stands by and continues when that one ends")]
    TakenOver(CopyHandle),
    #[error("it was promoted")]
    Promoted(CopyHandle),
    #[error(
        "{0}; run `tidemark mirror resume {1}` with --overwrite or --new-name, or with --continue to keep both the records and the name"
    )]
    Stopped(String, String),
    #[error("{0}")]
    Other(String),
}

/// A topic that is not copied.
#[derive(Debug, Clone)]
pub(super) struct Refused {
    pub reason: Refusal,
    /// The id of the source topic.
    pub source_id: Option<Uuid>,
    /// What the source last showed of the topic: its end offsets on standby, and its mirror epoch after a promotion.
    pub source_sign: Vec<i64>,
    pub standby: Standby,
    /// The records that wait, unless another process copies them or the copy was promoted.
    pub backlog: Option<Backlog>,
    pub due: Instant,
    pause: Duration,
}

impl Refused {
    pub fn new(reason: Refusal, source_id: Option<Uuid>) -> Self {
        let (due, pause) = (Instant::now(), Duration::ZERO);
        Self { reason, source_id, source_sign: Vec::new(), standby: Standby::new(), backlog: None, due, pause }
    }

    pub fn is_due(&self) -> bool {
        self.due <= Instant::now()
    }

    /// Makes the next discovery ask the target, and starts the pauses from the shortest again.
    pub fn wake(&mut self) {
        (self.due, self.pause) = (Instant::now(), Duration::ZERO);
    }

    /// Schedules the next question after the answer has stayed the same.
    pub fn postpone(&mut self, refresh: Duration, is_supervised: bool) {
        self.pause = match self.reason {
            Refusal::TakenOver(_) if is_supervised => (self.pause * 2).clamp(RETRY_PAUSE, POLL_PAUSE_MAX),
            _ if is_supervised => (self.pause * 2).clamp(RETRY_PAUSE, QUIET_INTERVAL * 12),
            Refusal::Promoted(_) => (self.pause.max(refresh) * 2).min(PROMOTED_PAUSE_MAX),
            // An operator may be about to act.
            _ => (self.pause + self.pause / 4).min(POLL_PAUSE_MAX).max(refresh),
        };
        self.due = Instant::now() + self.pause;
    }
}
