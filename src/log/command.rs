//! The subcommands of `tidemark log`.

use clap::Subcommand;

use super::{dump::Dump, repair::Repair, verify::Verify};
use crate::{failure::Failure, logging};

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    Dump(Dump),
    Verify(Verify),
    Repair(Repair),
}

impl LogCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        logging::for_commands()?;
        match self {
            Self::Dump(dump) => dump.run(),
            Self::Verify(verify) => verify.run(),
            Self::Repair(repair) => repair.run(),
        }
    }
}
