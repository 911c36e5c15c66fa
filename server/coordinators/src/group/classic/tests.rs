//! Step-by-step tests of classic groups. `model` drives a group with random input.

mod model;
mod rebalances;
mod rig;
mod statics;
