//! The subcommands of `tidemark edge`, and the options that all of them have.

use clap::{Args, Subcommand};
use tidemark_link::{Change, Operator, Overview};

use super::{
    apply::Apply,
    change::{self, Admit, Invite, Set},
    forward::Forward,
    list,
    service::ServiceCommand,
    settings::SettingsCommand,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
};

#[derive(Debug, Subcommand)]
pub(crate) enum EdgeCommand {
    Invite(Invite),
    /// Lists the edges with their state, version, lag, free disk, clock skew, settings and labels
    #[command(after_help = list::LIST_EXAMPLES)]
    List(list::List),
    Admit(Admit),
    /// Shows everything about one edge; at an edge, its own link
    #[command(after_help = list::STATUS_EXAMPLES, alias = "describe")]
    Status(AnyEdge),
    Logs(super::logs::Logs),
    /// Prints the certificate of the CA that signs those of the edges, for devices to trust
    #[command(after_help = change::CA_EXAMPLES)]
    Ca(Shared),
    Apply(Apply),
    /// Lists, takes back and removes the settings that `apply` has stored
    #[command(subcommand)]
    Settings(SettingsCommand),
    Forward(Forward),
    /// Decides which edges may use which services
    #[command(subcommand)]
    Service(ServiceCommand),
    Set(Set),
    /// Renews the key of an edge, or without a name that of the core
    #[command(after_help = change::ROTATE_EXAMPLES)]
    Rotate(AnyEdge),
    /// Locks an edge out and keeps its topics
    #[command(after_help = change::REVOKE_EXAMPLES)]
    Revoke(OneEdge),
    /// Forgets an edge that is revoked or has never joined, and keeps its topics
    #[command(after_help = change::DELETE_EXAMPLES)]
    Delete(OneEdge),
}

#[derive(Debug, Args)]
pub(crate) struct Shared {
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub bootstrap: Bootstrap,
}

#[derive(Debug, Args)]
pub(crate) struct OneEdge {
    /// The name of the edge
    pub name: String,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(crate) struct AnyEdge {
    /// The name of the edge
    pub name: Option<String>,
    #[command(flatten)]
    pub shared: Shared,
}

impl EdgeCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Invite(invite) => connect::run(invite.run()),
            Self::List(options) => connect::run(list::list(options)),
            Self::Admit(admit) => connect::run(admit.run()),
            Self::Status(edge) => connect::run(list::status(edge)),
            Self::Forward(forward) => connect::run(forward.run()),
            Self::Service(service) => connect::run(service.run()),
            Self::Apply(apply) => connect::run(apply.run()),
            Self::Settings(settings) => connect::run(settings.run()),
            Self::Logs(logs) => connect::run(logs.run()),
            Self::Ca(shared) => connect::run(change::print_authority(shared)),
            Self::Set(set) => connect::run(set.run()),
            Self::Rotate(edge) => connect::run(change::rotate(edge)),
            Self::Revoke(edge) => connect::run(change::revoke(edge)),
            Self::Delete(edge) => connect::run(change::remove(edge)),
        }
    }
}

impl Shared {
    pub(super) async fn operator(&self) -> Result<Operator, Failure> {
        Ok(Operator(self.bootstrap.client().await?))
    }

    /// Describes all edges of a core.
    pub(super) async fn core(&self) -> Result<Overview, Failure> {
        let no_core = || {
            Failure::new("this site is an edge, and accepts no edges itself")
                .next("ask its core, or run `tidemark edge status` for its own link")
        };
        Some(self.operator().await?.describe(None).await?).filter(|overview| overview.is_core).ok_or_else(no_core)
    }

    pub(super) async fn change(&self, change: Change) -> Result<Overview, Failure> {
        let overview = self.operator().await?.change(change).await?;
        if !overview.unconfirmed.is_empty() {
            let brokers = output::ids(&overview.unconfirmed);
            output::note(&format!(
                "broker {brokers} has not confirmed the change, and applies it as soon as it can read it"
            ));
        }
        Ok(overview)
    }
}
