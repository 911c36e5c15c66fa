//! Consumer groups and share groups.

mod progress;
mod protocol;
pub mod queue;
mod reset;

pub use progress::{GroupProgress, Progress};
pub use protocol::{SHARE, STREAMS};
pub use reset::{Change, OffsetReset};
