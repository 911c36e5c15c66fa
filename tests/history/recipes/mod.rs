//! The manual's recipes that move or restore records, typed as they are written there. The records are a year old, and a
//! round of retention follows the last step. Only addresses and secrets are replaced, and only intervals are shortened.

mod backups;
mod clusters;
mod manual;
mod mirrors;
mod tiering;
mod undo;
