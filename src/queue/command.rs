//! The subcommands of `tidemark queue`.

use clap::Subcommand;

use super::{
    delete::Delete,
    describe::Describe,
    discard::{Discard, Move},
    list::List,
    peek::Peek,
    purge::Purge,
    redrive::Redrive,
    set::Set,
    work::Work,
};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    Work(Work),
    Set(Set),
    List(List),
    Describe(Describe),
    Peek(Peek),
    Redrive(Redrive),
    Move(Move),
    Discard(Discard),
    Purge(Purge),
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
            Self::Peek(peek) => connect::run(peek.run()),
            Self::Move(moved) => connect::run(moved.run()),
            Self::Discard(discard) => connect::run(discard.run()),
            Self::Purge(purge) => connect::run(purge.run()),
            Self::Redrive(redrive) => connect::run(redrive.run()),
        }
    }
}
