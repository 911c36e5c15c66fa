//! The subcommands of `tidemark store`.

use clap::Subcommand;

use super::{adopt::Adopt, check::Check, clean::Clean, repair::Repair, status::Status};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum StoreCommand {
    Check(Box<Check>),
    Status(Status),
    Adopt(Adopt),
    Clean(Clean),
    Repair(Repair),
}

impl StoreCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Check(check) => connect::run(check.run()),
            Self::Status(status) => connect::run(status.run()),
            Self::Adopt(adopt) => connect::run(adopt.run()),
            Self::Clean(clean) => connect::run(clean.run()),
            Self::Repair(repair) => connect::run(repair.run()),
        }
    }
}
