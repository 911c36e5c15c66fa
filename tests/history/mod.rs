//! History stays for as long as its owner chose, and a mistake can be undone.

mod clients;
mod copies;
mod defaults;
mod failed_restores;
mod from_backup;
mod recipes;
pub mod setup;
mod store;
mod undo;
mod undo_in_cluster;
