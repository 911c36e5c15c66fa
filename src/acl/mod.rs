//! `tidemark acl`. `rule` translates the arguments into Kafka's ACLs, and `command` sends and prints them.

mod command;
mod rule;
mod tenant;

pub(crate) use command::AclCommand;
pub(crate) use rule::Rule;
