//! Restores one topic in a running cluster, from what its brokers have set aside or from a backup.
//!
//! `inventory` asks the brokers, `ranges` decides which of their copies count, `source` chooses what to restore, `plan`
//! checks the name and the space, and `fill` takes the steps. `copy` moves the records, `positions` those of groups, and
//! `gaps` collects what cannot return.

mod copy;
mod fill;
mod gaps;
mod inventory;
mod plan;
mod positions;
mod ranges;
mod source;

pub use fill::Restored;
pub(super) use gaps::Gaps;
pub use inventory::{Inventory, Restorable};
pub use plan::{Options, Plan, Replaced};
pub use source::{Files, Source};
