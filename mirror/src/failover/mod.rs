//! An operator's decisions about a copy: `promote` (failover), `reverse` (failback), and `resume` after a stop.

mod completeness;
mod error;
mod groups;
mod promote;
mod rebuild;
mod resume;
mod reverse;

pub use error::FailoverError;
pub use groups::GroupOutcome;
pub use promote::{Promotion, PromotionReport, PromotionRules, promote, promote_all, promote_with};
pub use resume::{Resumption, resume, resume_continuing};
pub use reverse::{Reversal, reverse};
