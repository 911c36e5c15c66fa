//! The objects of tiered topics, and reads from them. `docs/internals/tiering.md` has the reasons.
//!
//! `footer` is the format of a slice. `cache` downloads its parts, `entries` decides which of them stay, `chunk` is one
//! of them as a file, and `read` searches them. `tiering` uploads and deletes the slices.

mod cache;
mod chunk;
mod entries;
mod footer;
mod index;
mod rate;
mod read;

pub use cache::{CacheConfig, SliceCache, SliceRef};
pub use entries::{DOWNLOAD_WAIT, Download, Unavailable};
pub use footer::{Footer, SLICE_BYTES, TRAILER_BYTES};
pub use rate::RateLimit;
pub(crate) use read::CHUNKS_AHEAD;
