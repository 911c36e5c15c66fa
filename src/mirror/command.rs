//! The subcommands of `tidemark mirror`.

use clap::Subcommand;

use super::{
    adopt::Adopt, check::Check, limit::SetLimit, plan::Plan, promote::Promote, resume::Resume, reverse::Reverse,
    run::Run, seek::Seek, status::Status, verify::Verify,
};
use crate::{connect, failure::Failure};

/// Copies topics to another cluster
#[derive(Debug, Subcommand)]
pub(crate) enum MirrorCommand {
    /// Copies topics as records arrive, until Ctrl-C
    Run(Box<Run>),
    /// Shows the state and lag of the copies in a cluster
    Status(Status),
    /// Compares copies with their sources; exit code 1 if they differ, 2 if they could not be compared
    Verify(Verify),
    /// Makes a copy writable, once it has its source's last record
    Promote(Promote),
    /// Mirrors a promoted topic back to its former source (failback)
    Reverse(Reverse),
    /// Mirrors a stopped topic again
    Resume(Resume),
    /// Changes the bandwidth limit of a running mirror
    Limit(SetLimit),
    Check(Check),
    Plan(Plan),
    Adopt(Adopt),
    Seek(Seek),
}

impl MirrorCommand {
    /// Runs the subcommand.
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Run(run) => run.run(),
            Self::Check(check) => check.run(),
            Self::Plan(plan) => connect::run(plan.run()),
            Self::Adopt(adopt) => connect::run(adopt.run()),
            Self::Seek(seek) => connect::run(seek.run()),
            Self::Status(status) => connect::run(status.run()),
            Self::Verify(verify) => connect::run(verify.run()),
            Self::Promote(promote) => connect::run(promote.run()),
            Self::Reverse(reverse) => reverse.run(),
            Self::Resume(resume) => connect::run(resume.run()),
            Self::Limit(limit) => connect::run(limit.run()),
        }
    }
}
