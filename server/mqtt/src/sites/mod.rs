//! One tree of topics across sites.
//!
//! The link copies topics in both directions, and a `relay` publishes the records of such copies again: in the core
//! below the name of their edge, and at an edge those from its core. The core's `survey` asks each edge which of its topics
//! have MQTT messages, and `answers` is the edge's side of that. `inheritance` returns retained messages to a new machine.

mod answers;
mod inheritance;
mod relay;
#[allow(clippy::module_inception, reason = "the main type of a module is in the file with its name")]
mod sites;
mod survey;

pub(crate) use answers::{describe_site, retained_page};
pub(crate) use inheritance::inherit;
pub(crate) use sites::Sites;
