//! The input and output of one step of a classic group. The shard sends the responses and writes the records.

use bytes::Bytes;

pub use crate::coordinator::CurrentTime;
use crate::group::{
    config::GroupConfig,
    error::GroupError,
    message::{JoinError, JoinResponse, SyncResponse},
    record::GroupMetadataValue,
};

/// Identifies a waiting request. The caller assigns tokens and never reuses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Token(pub u64);

/// Identifies a pending write within its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StoreId(pub u64);

/// The response to a waiting request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DelayedResponse {
    /// A JoinGroup response.
    Join(Token, Result<JoinResponse, JoinError>),
    /// A SyncGroup response.
    Sync(Token, Result<SyncResponse, GroupError>),
}

/// A record to write. The caller reports the result to [`super::Group::stored`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Store {
    /// The id of the write.
    pub id: StoreId,
    /// The value of the record.
    pub value: GroupMetadataValue,
}

/// The output of a step.
#[derive(Debug, Default)]
pub struct Effects {
    /// The responses to send immediately.
    pub responses: Vec<DelayedResponse>,
    /// The records to append, in order.
    pub stores: Vec<Store>,
}

/// The context of a step.
pub struct Step<'a> {
    /// The time.
    pub now: CurrentTime,
    /// The limits.
    pub config: &'a GroupConfig,
    /// Collects the step's output.
    pub out: &'a mut Effects,
}

impl Step<'_> {
    /// The time `ms` from now. A negative duration counts as zero.
    pub(super) fn after(&self, ms: i32) -> u64 {
        self.now.mono_ms.saturating_add(u64::try_from(ms).unwrap_or(0))
    }

    pub(super) fn join(&mut self, token: Token, response: Result<JoinResponse, JoinError>) {
        self.out.responses.push(DelayedResponse::Join(token, response));
    }

    pub(super) fn refuse_join(&mut self, token: Token, error: GroupError, member_id: &str) {
        self.join(token, Err(JoinError { error, member_id: member_id.to_owned() }));
    }

    pub(super) fn sync(&mut self, token: Token, response: Result<SyncResponse, GroupError>) {
        self.out.responses.push(DelayedResponse::Sync(token, response));
    }
}

/// No assignment.
pub(super) const UNASSIGNED: Bytes = Bytes::new();
