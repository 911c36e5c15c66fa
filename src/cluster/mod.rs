//! `tidemark cluster`, with one file per subcommand. The brokers of a local cluster are background processes that a
//! file in the cluster's directory lists.

mod add;
mod balance;
mod command;
mod config;
mod down;
mod drain;
mod edges;
mod kill;
mod local;
mod losses;
mod process;
mod recover;
mod remove;
mod repair;
mod replicate;
mod scale;
mod secure;
mod start;
mod status;
mod target;
mod up;
mod upgrade;
mod voters;

pub(crate) use command::ClusterCommand;
