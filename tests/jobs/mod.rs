//! Every background job meets a failing step, a change of its owner, a damaged batch and a gap.

pub mod damage;
mod sites;
mod table;
