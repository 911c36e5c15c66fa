//! Stores, and all that is kept in them. The tests use `file://`, unless `TIDEMARK_TEST_WEED` names the program of
//! SeaweedFS. `.ci/run buckets` sets that, and also runs the ignored tests.

mod backups;
mod check;
mod clouds;
mod deletions;
mod exports;
mod garage;
mod keys;
mod many_slices;
mod mock;
pub mod mock_bucket;
mod patience;
mod points;
mod requests;
mod shares;
pub mod tiering;
mod unreadable;
mod watched;
