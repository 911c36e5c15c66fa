//! A group that uses the classic rebalance protocol. It follows Kafka's `GroupMetadataManager` and `ClassicGroup`,
//! which are the reference in case of doubt.
//!
//! ```text
//! Empty ──join──▶ PreparingRebalance ──all joined, or timeout──▶ CompletingRebalance ──assignment stored──▶ Stable
//!   ▲                 │   ▲                                               │                                   │
//!   └──no members─────┘   └── a member joins, leaves, changes or expires ─┴───────────────────────────────────┘
//! ```
//!
//! The state machine has no locks, tasks or clock. It takes the time as input and returns responses and records
//! (`Effects`). Each waiting request has a token, which is answered exactly once. A response that depends on a record
//! is sent after the caller reports its commit (`Group::stored`). Only completing a rebalance and expiring sessions
//! take O(members) time.

mod deadlines;
mod effects;
mod group;
mod join;
mod leave;
mod member;
mod migration;
mod protocols;
mod stored;
mod sync;
mod view;

#[cfg(test)]
mod tests;

pub use effects::{CurrentTime, DelayedResponse, Effects, Step, Store, StoreId, Token};
pub use group::Group;
pub use member::distinct;
