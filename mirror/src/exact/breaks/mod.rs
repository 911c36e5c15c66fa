//! Continues a copy after a break: its source was replaced, rolled back or created again. The copy keeps its records,
//! and gets those of the source that it lacks at its end. `docs/internals/breaks.md` has the steps and their reasons.

mod declare;
mod rejoin;
mod search;
mod table;
mod transactions;

pub(crate) use declare::{REPLACED_BY, declare};
pub(super) use declare::{adopt_orphans, recover};
pub(super) use rejoin::{Rejoin, exchange_maps};
pub(super) use search::{ScanBudget, Search};
pub(super) use transactions::abort_in_partitions;
