//! The input and output of one step of a consumer group.

use super::topics::Topics;
use crate::group::{
    classic::CurrentTime,
    config::{ConsumerTimes, GroupConfig},
    error::GroupError,
    record::{ConsumerGroupRecord, RecordError},
};

/// The output of a step.
#[derive(Debug, Default)]
pub struct Changes {
    /// Keys and values, to be appended as one batch.
    pub records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The previous values of those keys, for reverting the step.
    pub(super) former: Vec<ConsumerGroupRecord>,
    /// Set if a record could not be encoded.
    pub(super) unwritable: Option<RecordError>,
    /// Only classic members remain, so the group must be converted to a classic group.
    pub becomes_classic: bool,
    /// The converted group must rebalance, because partitions need to be reassigned.
    pub has_to_rebalance: bool,
}

impl Changes {
    /// Checks that all records were encoded.
    ///
    /// # Errors
    /// Fails if a string is too long for its record.
    pub fn check(&self) -> Result<(), GroupError> {
        match &self.unwritable {
            None => Ok(()),
            Some(error) => {
                tracing::warn!(%error, "cannot encode a consumer group record");
                Err(GroupError::Unknown)
            }
        }
    }
}

/// The context of a step.
pub struct Step<'a> {
    /// The time.
    pub now: CurrentTime,
    /// The limits.
    pub config: &'a GroupConfig,
    /// The timeouts that apply to this group.
    pub times: ConsumerTimes,
    /// The existing topics.
    pub topics: &'a Topics,
    /// Collects the step's output.
    pub out: &'a mut Changes,
}

impl Step<'_> {
    /// The time `ms` from now. A negative duration counts as zero.
    pub(super) fn after(&self, ms: i32) -> u64 {
        self.now.mono_ms.saturating_add(u64::try_from(ms).unwrap_or(0))
    }
}
