//! Tests of consumer groups without a log: individual rules, assignor properties and randomised runs.

mod assignors;
mod damage;
mod epochs;
mod migration;
mod model;
mod rig;
