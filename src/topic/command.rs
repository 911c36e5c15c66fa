//! The subcommands of `tidemark topic`.

use clap::Subcommand;

use super::{alter::Alter, config::ConfigCommand, create::Create, delete::Delete, describe::Describe, list::List};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    Create(Create),
    List(List),
    Describe(Describe),
    Alter(Alter),
    Delete(Delete),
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
            Self::Alter(alter) => connect::run(alter.run()),
            Self::Delete(delete) => connect::run(delete.run()),
            Self::Config(config) => connect::run(config.run()),
        }
    }
}
