//! Consumer groups and share groups.

mod progress;
mod protocol;
pub mod queue;
#[doc(hidden)]
pub mod queue_records;
mod reset;

pub use progress::{GroupProgress, Progress};
pub use protocol::{SHARE, STREAMS};
pub use reset::{Change, OffsetReset};
