//! The core's side of the link. Every broker with `--edge-listen` runs it, and they share the topic `__tidemark_edges`.
//!
//! `registry` has the rows of that topic and decides who may join. `admission` takes a connection up to its hello, and
//! `session` serves it from there. `presence` knows which broker holds which edge, `routing` finds a service, and
//! `changes` and `description` answer operators. `documents` has the settings for edges, `versions` their history
//! and their secrets, `rollouts` lets a change spread, and `sites` has its state. `certificates` is the CA for sites.

mod admission;
mod certificates;
mod changes;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod core_role;
mod description;
mod documents;
mod knocks;
mod losses;
mod presence;
mod registry;
mod rollouts;
mod routing;
mod session;
mod sites;
mod versions;

pub(crate) use core_role::Core;
