//! `tidemark cluster voters`: shows the metadata quorum, or changes it one broker at a time.

use std::io::{self, Write};

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::{Admin, admin::QuorumDescription};

use super::{local::LocalCluster, target::Target};
use crate::{
    connect::from_controller,
    failure::Failure,
    output::{self, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster voters                           lists voters and observers
  tidemark cluster voters 1,2,3                     makes exactly these brokers the voters

With --json, a line per broker, or per broker that changed; `metadata` is controller, voter or observer:
  {\"broker\":1,\"metadata\":\"controller\"}";

/// The roles in the metadata quorum, as `cluster status` prints them too.
const VOTER: &str = "voter";
const OBSERVER: &str = "observer";

/// Shows or changes the voters of the metadata quorum
///
/// The voters store the metadata, and every change needs a majority of them. All other brokers are observers. A cluster
/// with three voters tolerates the failure of one. A broker becomes a voter once it has caught up, and a removed voter
/// continues as an observer.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Voters {
    /// The ids of the new set of voters
    #[arg(value_name = "ID,…", value_delimiter = ',')]
    ids: Vec<i32>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Voters {
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let admin = self.target.client().await?.admin();
        if self.ids.is_empty() {
            let quorum = from_controller(admin.describe_quorum()).await?;
            show(&quorum, self.json)?;
            return quorum.leader_id.map(drop).ok_or_else(|| {
                Failure::new("no controller has answered, so these voters may be out of date")
                    .next("more than half of the voters must run and reach each other; see `tidemark cluster status`")
            });
        }
        self.ids.sort_unstable();
        self.ids.dedup();
        if self.ids.len().is_multiple_of(2) {
            let (count, less) = (self.ids.len(), self.ids.len() - 1);
            output::note(&format!("warning: {count} voters tolerate no more failures than {less}"));
        }
        set_voters(
            &admin,
            &self.ids,
            self.target.local()?.as_mut(),
            if self.json { report_as_json } else { report_change },
        )
        .await
    }
}

fn show(quorum: &QuorumDescription, as_json: bool) -> Result<(), Failure> {
    let mut out = output::stdout();
    let voters = quorum.voters.iter().map(|voter| match quorum.leader_id == Some(voter.broker_id) {
        true => (voter, "votes, leads", "controller"),
        false => (voter, "votes", VOTER),
    });
    let all = voters.chain(quorum.observers.iter().map(|observer| (observer, "follows", OBSERVER)));
    if as_json {
        for (replica, _, metadata) in all {
            writeln!(out, "{}", object(replica.broker_id, metadata))?;
        }
        return Ok(out.flush()?);
    }
    let mut rows = vec![["BROKER", "METADATA"].map(str::to_owned).to_vec()];
    rows.extend(all.map(|(replica, what, _)| vec![replica.broker_id.to_string(), what.to_owned()]));
    table(&mut out, &rows)?;
    Ok(out.flush()?)
}

/// Reports a change: the broker's id, and whether it is now a voter.
pub(super) type Reporter = fn(i32, bool) -> io::Result<()>;

pub(super) fn report_change(broker: i32, votes: bool) -> io::Result<()> {
    let now = if votes { "votes on" } else { "only follows" };
    output::print_line(&format!("broker {broker} {now} the metadata"))
}

/// Prints nothing, for commands whose JSON output has another form.
pub(super) fn report_nothing(_: i32, _: bool) -> io::Result<()> {
    Ok(())
}

fn report_as_json(broker: i32, votes: bool) -> io::Result<()> {
    output::print_line(&object(broker, if votes { VOTER } else { OBSERVER }).to_string())
}

fn object(broker: i32, metadata: &str) -> Value {
    json!({ "broker": broker, "metadata": metadata })
}

/// Adds the new voters and then removes the old ones. A local cluster records each change.
pub(super) async fn set_voters(
    admin: &Admin,
    ids: &[i32],
    mut local: Option<&mut LocalCluster>,
    report_change: Reporter,
) -> Result<(), Failure> {
    let quorum = admin.describe_quorum().await?;
    let new = ids.iter().filter(|id| quorum.voters.iter().all(|voter| voter.broker_id != **id));
    for id in new {
        let known = quorum.observers.iter().find(|observer| observer.broker_id == *id);
        let known = known.ok_or_else(|| {
            Failure::new(format!("broker {id} does not follow the cluster's metadata"))
                .next("start it with --voters and an empty directory, or `tidemark cluster add` on this machine")
        })?;
        admin.add_raft_voter(*id, known.directory_id).await?;
        note(&mut local, *id, true)?;
        report_change(*id, true)?;
    }
    for voter in quorum.voters.iter().filter(|voter| !ids.contains(&voter.broker_id)) {
        admin.remove_raft_voter(voter.broker_id, voter.directory_id).await?;
        note(&mut local, voter.broker_id, false)?;
        report_change(voter.broker_id, false)?;
    }
    Ok(())
}

/// Records the change, so that restarted local brokers contact the current voters.
fn note(local: &mut Option<&mut LocalCluster>, id: i32, votes: bool) -> Result<(), Failure> {
    let Some(cluster) = local else { return Ok(()) };
    cluster.node_mut(id)?.voter = votes;
    cluster.save()
}
