//! The subcommands of `tidemark topic`.

use clap::Subcommand;

use super::{
    config::ConfigCommand, create::Create, delete::Delete, describe::Describe, list::List, restore::Restore, set::Set,
};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    Create(Create),
    List(List),
    Describe(Describe),
    Set(Set),
    Delete(Delete),
    Restore(Box<Restore>),
    /// Shows and changes settings of a topic
    #[command(subcommand)]
    Config(ConfigCommand),
}

impl TopicCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(create) => connect::run(create.run()),
            Self::List(list) => connect::run(list.run()),
            Self::Describe(describe) => connect::run(describe.run()),
            Self::Set(set) => connect::run(set.run()),
            Self::Delete(delete) => connect::run(delete.run()),
            Self::Restore(restore) => connect::run(restore.run()),
            Self::Config(config) => connect::run(config.run()),
        }
    }
}
