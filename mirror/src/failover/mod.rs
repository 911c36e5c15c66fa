//! An operator's decisions about a copy: `promote` (failover), `reverse` (failback), and `resume` after a stop.

mod error;
mod promote;
mod rebuild;
mod resume;
mod reverse;

pub use error::FailoverError;
pub use promote::{GroupOutcome, Promotion, promote};
pub use resume::{Resumption, resume};
pub use reverse::{Reversal, reverse};
