//! The subcommands of `tidemark partition`.

use clap::Subcommand;

use super::{elect::Elect, release::Release, relocate::Move};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum PartitionCommand {
    Move(Move),
    Elect(Elect),
    Release(Release),
}

impl PartitionCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Move(relocate) => connect::run(relocate.run()),
            Self::Release(release) => connect::run(release.run()),
            Self::Elect(elect) => connect::run(elect.run()),
        }
    }
}
