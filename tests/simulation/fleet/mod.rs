//! Simulates a core and an edge on their link, half of the time with a regional site between them. The seed replaces,
//! rolls back and restores each of them, in any order and during outages.

mod book;
mod clients;
mod managed;
mod sites;
mod story;

pub use story::run;
