//! The messages of Tidemark's own features, one module for each. The crate is not offered to other programs.
//!
//! New messages belong here, because neither the client nor the storage depends on this crate. `tidemark-wire` keeps the
//! messages that a release has offered, and those that the client or the storage needs.

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod repair;
#[doc(hidden)]
pub mod store_upkeep;
#[doc(hidden)]
pub mod table;
#[doc(hidden)]
pub mod totals;
