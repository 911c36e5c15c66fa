//! The addresses without storage. Each broker has a stream to every other broker of its site, and sites form a tree. What
//! comes from a broker of the same site goes to no other one, so nothing can go round.
//!
//! `table` knows who has which name, `dispatch` chooses the way, `nodes` holds replies, and `streams` carries all of it.

mod dispatch;
mod frame;
mod lag;
mod nodes;
#[allow(clippy::module_inception)]
mod router;
mod streams;
mod table;

pub(crate) use frame::Frame;
pub(crate) use nodes::{Node, OwnNode};
pub(crate) use router::Registration;
pub use router::Router;
