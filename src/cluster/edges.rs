//! The edges of a local cluster. Each is a local cluster of one broker, in a directory below that of its core.

use std::time::Duration;

use serde_json::json;
use tidemark_client::Client;
use tidemark_link::{Change, EdgeState, Invitation, Operator};
use tokio::time::{Instant, sleep};

use super::local::{FreePorts, LocalCluster, LocalNode};
use crate::{failure::Failure, output};

const TOKEN_VALID_MS: i64 = 3_600_000;
/// An edge that has waited for its core may pause for 30 seconds.
const CONNECT_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The places of the ports for edges and of the edges' own ports, after those of the brokers.
const FIRST_PLACE: u16 = 40;

fn name(number: usize) -> String {
    format!("edge-{number}")
}

impl LocalCluster {
    /// Returns the edges with their names.
    pub fn edges(&self) -> Result<Vec<(String, Self)>, Failure> {
        let names = (1..).map(name).take_while(|name| Self::exists(&self.dir.join(name)));
        names.map(|name| Self::load(&self.dir.join(&name)).map(|edge| (name, edge))).collect()
    }

    /// Gives each broker a port for edges, and plans the edges that are missing up to `count`.
    pub fn plan_edges(&mut self, count: usize) -> Result<(), Failure> {
        let (existing, dir) = (self.edges()?, self.dir.display());
        if count < existing.len() {
            return Err(
                Failure::new(format!("{dir} holds {} edges", existing.len())).next("omit --edges to start them")
            );
        } else if count == 0 {
            return Ok(());
        } else if self.nodes.iter().all(|node| node.edges.is_none())
            && self.nodes.iter().any(|node| node.is_running(self))
        {
            return Err(Failure::new("the running brokers have no port for edges")
                .next(format!("stop them with `tidemark cluster down --dir {dir}`, and run this command again")));
        }
        let mut ports = FreePorts::beside(self.nodes.iter().chain(existing.iter().flat_map(|(_, edge)| &edge.nodes)));
        for node in self.nodes.iter_mut().filter(|node| node.edges.is_none()) {
            node.edges = Some(ports.take(FIRST_PLACE + node.id as u16 % 10)?);
        }
        self.save()?;
        for number in existing.len() + 1..=count {
            let place = FIRST_PLACE + 7 + 3 * number as u16;
            let (kafka, http, raft) = (ports.take(place)?, ports.take(place + 1)?, ports.take(place + 2)?);
            let node = LocalNode { id: 1, kafka, http, raft, voter: true, is_edge: true, ..LocalNode::default() };
            Self { dir: self.dir.join(name(number)), nodes: vec![node] }.save()?;
        }
        Ok(())
    }

    /// Starts the edges, invites those that have not joined, and waits until they are online.
    pub async fn start_edges(&self, as_json: bool) -> Result<(), Failure> {
        for (name, mut edge) in self.edges()? {
            let core = Operator(Client::connect(self.client_config()?).await?);
            let state = async || {
                Ok::<_, Failure>(
                    core.describe(None).await?.edges.iter().find(|one| one.name == name).map(|one| one.state),
                )
            };
            let Some(mut node) = edge.nodes.first().cloned() else { continue };
            if !node.is_running(&edge) {
                let invitation = Invitation { name: name.clone(), valid_ms: TOKEN_VALID_MS, ..Invitation::default() };
                let token = match state().await? {
                    None | Some(EdgeState::Invited | EdgeState::Expired) => {
                        core.change(Change::Invite(invitation)).await?.token
                    }
                    _ => None,
                };
                node.start_with(&edge, token.as_deref())?;
                edge.nodes[0] = node.clone();
                edge.save()?;
            }
            node.ready(&edge).await?;
            let begun = Instant::now();
            let state = loop {
                match state().await? {
                    Some(EdgeState::Online) => break "online",
                    Some(EdgeState::Revoked) => break "revoked",
                    _ if begun.elapsed() < CONNECT_MAX => sleep(POLL_INTERVAL).await,
                    _ => {
                        return Err(Failure::new(format!("{name} has not connected"))
                            .next(format!("see its log, {}", edge.log(node.id).display())));
                    }
                }
            };
            let ([kafka, http], pid) = ([node.kafka, node.http].map(|port| format!("127.0.0.1:{port}")), node.pid);
            let object = json!({ "edge": name, "kafka": kafka, "http": http, "pid": pid, "state": state });
            output::result(as_json, &object, &format!("{name}: kafka {kafka}, http {http}, process {pid}, {state}"))?;
        }
        Ok(())
    }
}
