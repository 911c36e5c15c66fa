//! A flow copies topics from one cluster to another in relay mode, with their settings, ACLs and group offsets.
//!
//! `run` reconnects after failures. In each session it runs the data path of `relay` beside the periodic jobs `topics`,
//! `settings`, `acls`, `hold`, `lag`, `offset_syncs` and `checkpoints`. `mm2_records` and `mm2_offsets` have the formats
//! of MirrorMaker 2's topics. `mode` chooses between exact and relay mode when there is no properties file, and `plan`
//! shows what a flow would change.

mod acls;
mod checkpoints;
pub(crate) mod heartbeats;
mod hold;
mod lag;
pub(crate) mod mm2_offsets;
pub(crate) mod mm2_records;
pub(crate) mod mode;
mod offset_syncs;
pub(crate) mod plan;
pub(crate) mod run;
mod schedule;
pub(crate) mod settings;
mod start;
mod topics;
