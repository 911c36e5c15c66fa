//! `tidemark partition`, with one file per subcommand. `cluster drain` also uses `watch`.

mod command;
mod elect;
mod release;
mod relocate;
mod watch;

pub(crate) use command::PartitionCommand;
pub(crate) use elect::misplaced;
pub(crate) use watch::{begin, check_retention, moved, watch};
