//! The fields that many responses have.

use crate::shape::{Field, Kind, field};

pub(super) const ERROR_CODE: Field = field("ErrorCode", Kind::Int16);
pub(super) const ERROR_MESSAGE: Field = field("ErrorMessage", Kind::String).nullable_since(0);
pub(super) const THROTTLE_TIME: Field = field("ThrottleTimeMs", Kind::Int32);
pub(super) const PARTITION_INDEX: Field = field("PartitionIndex", Kind::Int32);
pub(super) const NAME: Field = field("Name", Kind::String);
