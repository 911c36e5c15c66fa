//! The subcommands of `tidemark cluster`.

use clap::Subcommand;

use super::{
    add::Add,
    balance::Balance,
    config::Config,
    down::Down,
    drain::Drain,
    kill::Kill,
    losses::{Acknowledge, Losses},
    recover::Recover,
    remove::Remove,
    repair::Repair,
    replicate::Replicate,
    scale::Scale,
    start::Start,
    status::Status,
    up::Up,
    upgrade::Upgrade,
    voters::Voters,
};
use crate::{connect, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    Up(Up),
    Status(Status),
    Config(Config),
    Losses(Losses),
    Acknowledge(Acknowledge),
    Add(Add),
    Replicate(Replicate),
    Voters(Voters),
    Upgrade(Upgrade),
    Balance(Balance),
    Drain(Drain),
    Repair(Repair),
    Scale(Scale),
    Remove(Remove),
    Kill(Kill),
    Start(Start),
    Recover(Recover),
    Down(Down),
}

impl ClusterCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Up(up) => connect::run(up.run()),
            Self::Status(status) => connect::run(status.run()),
            Self::Config(config) => connect::run(config.run()),
            Self::Losses(losses) => connect::run(losses.run()),
            Self::Acknowledge(acknowledge) => connect::run(acknowledge.run()),
            Self::Replicate(replicate) => connect::run(replicate.run()),
            Self::Add(add) => connect::run(add.run()),
            Self::Voters(voters) => connect::run(voters.run()),
            Self::Upgrade(upgrade) => connect::run(upgrade.run()),
            Self::Drain(drain) => connect::run(drain.run()),
            Self::Balance(balance) => connect::run(balance.run()),
            Self::Repair(repair) => connect::run(repair.run()),
            Self::Scale(scale) => connect::run(scale.run()),
            Self::Remove(remove) => connect::run(remove.run()),
            Self::Kill(kill) => connect::run(kill.run()),
            Self::Start(start) => connect::run(start.run()),
            Self::Recover(recover) => recover.run(),
            Self::Down(down) => connect::run(down.run()),
        }
    }
}
