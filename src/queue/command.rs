//! The subcommands of `tidemark queue`.

use clap::Subcommand;

use super::{delete::Delete, describe::Describe, list::List, redrive::Redrive, set::Set, work::Work};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    Work(Work),
    Set(Set),
    List(List),
    Describe(Describe),
    Redrive(Redrive),
    Delete(Delete),
}

impl QueueCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Work(work) => connect::run(work.run()),
            Self::Set(set) => connect::run(set.run()),
            Self::List(list) => connect::run(list.run()),
            Self::Delete(delete) => connect::run(delete.run()),
            Self::Describe(describe) => connect::run(describe.run()),
            Self::Redrive(redrive) => connect::run(redrive.run()),
        }
    }
}
