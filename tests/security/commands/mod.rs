//! The commands that an operator uses to secure a cluster.

mod access;
mod certificates;
mod clusters;
mod running;
