//! The subcommands of `tidemark txn`.

use clap::Subcommand;

use super::{abort::Abort, describe::Describe, list::List};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum TxnCommand {
    List(List),
    Describe(Describe),
    Abort(Abort),
}

impl TxnCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(list) => connect::run(list.run()),
            Self::Describe(describe) => connect::run(describe.run()),
            Self::Abort(abort) => connect::run(abort.run()),
        }
    }
}
