//! The subcommands of `tidemark store`.

use clap::Subcommand;

use super::check::Check;
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum StoreCommand {
    Check(Check),
}

impl StoreCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Check(check) => connect::run(check.run()),
        }
    }
}
