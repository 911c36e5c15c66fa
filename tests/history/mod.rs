//! History stays for as long as its owner chose, and a mistake can be undone.

mod copies;
mod defaults;
mod from_backup;
mod recipes;
mod setup;
mod store;
mod undo;
mod undo_in_cluster;
