//! The preconditions of an append. They are checked once the batch's position in the log is final.

use crate::log::ProducerConditions;

/// The condition under which a batch is appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendCondition {
    /// If the batch has a producer id, it must follow that producer's last batch.
    Follows(ProducerConditions),
    /// Like `Follows`, and the leader epoch must not have changed, because a coordinator or the controller based the
    /// batch on the contents of the log.
    Decided(ProducerConditions),
    /// Compare-and-append: the log must end at this offset, and the batch keeps its own base offset.
    EndsAt(i64),
}

impl Default for AppendCondition {
    fn default() -> Self {
        Self::Follows(ProducerConditions::default())
    }
}
