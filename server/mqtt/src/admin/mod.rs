//! Answers `tidemark mqtt` and the console. `requests` passes each to its part, and `history` reads the newest records for
//! the backlogs of `clients` and for the last values of `topics`. `problems` has what `cluster status` reports.

mod clients;
mod history;
mod problems;
mod requests;
mod topics;

pub(crate) use requests::Parts;
pub use requests::Request;
