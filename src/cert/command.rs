//! The subcommands of `tidemark cert`, and the options that they share.

use clap::{Args, Subcommand, value_parser};

use super::{
    DEFAULT_DAYS,
    authority::CA_DAYS,
    describe::Describe,
    init::Init,
    issue::{AddClient, AddNode, Renew},
    rotate::Rotate,
};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    Init(Init),
    Node(AddNode),
    Client(AddClient),
    Renew(Renew),
    Rotate(Rotate),
    Describe(Describe),
}

impl CertCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Init(init) => connect::run(init.run()),
            Self::Node(node) => node.run(),
            Self::Client(client) => client.run(),
            Self::Renew(renew) => renew.run(),
            Self::Rotate(rotate) => rotate.run(),
            Self::Describe(describe) => describe.run(),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct IssueOptions {
    /// How many days the new certificates are valid
    #[arg(long, value_name = "N", default_value_t = DEFAULT_DAYS, value_parser = value_parser!(u32).range(1..=i64::from(CA_DAYS)))]
    pub days: u32,
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
}
