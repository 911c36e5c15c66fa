//! The subcommands of `tidemark group`.

use clap::Subcommand;

use super::{delete::Delete, describe::Describe, list::List, reset::Reset};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    List(List),
    Describe(Describe),
    Reset(Reset),
    Delete(Delete),
}

impl GroupCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(list) => connect::run(list.run()),
            Self::Describe(describe) => connect::run(describe.run()),
            Self::Reset(reset) => connect::run(reset.run()),
            Self::Delete(delete) => connect::run(delete.run()),
        }
    }
}
