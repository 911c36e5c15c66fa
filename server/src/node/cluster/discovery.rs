//! Contacts the other voters until this broker's cluster is known. `formation` evaluates their responses.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{
    formation::{Hello, Verdict, decide},
    kind::Kind,
};
use crate::{
    config::ClusterConfig,
    metadata::{Format, Release},
    node::StartError,
    os::random::Random,
    raft::{Storage, random_id, random_incarnation},
    transport::{AdmissionError, CallError, Lane, PeerTls, Transport},
};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A cluster calls a missing member at least twice in this time.
const LISTEN_BEFORE_FORMING: Duration = Duration::from_millis(2500);
/// The interval between two log lines about the wait.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The way in which this broker's directory entered the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum Origin {
    /// The directory took part in forming the cluster.
    Founder,
    /// The directory joined later. The data of any earlier directory of this broker is lost.
    Joiner,
}

impl Origin {
    /// Derives the origin from the incarnation of the metadata replica.
    fn of(incarnation: u32) -> Self {
        if incarnation == 0 { Self::Founder } else { Self::Joiner }
    }
}

/// Waits until the cluster is known, and records it in the directory.
///
/// # Errors
/// The brokers' configurations or directories conflict, or the disk failed.
pub(in crate::node) async fn discover_cluster(
    transport: &Transport,
    storage: &Storage,
    config: &ClusterConfig,
    random: &Random,
) -> Result<Origin, StartError> {
    let properties = storage.properties();
    if !properties.quorum.is_empty() {
        return Ok(Origin::of(properties.incarnation));
    }
    let voters: Vec<i32> = config.voters.iter().map(|voter| voter.id).collect();
    let own = hello(storage, config);
    let given_id = config.tls.as_ref().map(|tls| tls.name.cluster_id()).or(config.wanted_id.clone());
    // The first broker of a grown cluster may still name only itself, and has nobody to ask after the loss of its disk.
    if own.cluster_id.is_empty() && voters == [properties.node_id] {
        tokio::time::sleep(LISTEN_BEFORE_FORMING).await;
        if let Some(caller) = transport.foreign_caller() {
            return Err(StartError::Cluster(format!("no new cluster is formed, because {caller}")));
        }
    }
    let mut last_logged = Instant::now();
    loop {
        let responses = ask(transport, config, &voters, properties.node_id).await?;
        let (cluster_id, quorum, incarnation) = match decide(properties.node_id, &own, &voters, &responses) {
            Verdict::Form(quorum) => (given_id.clone().unwrap_or_else(|| random_id(random)), quorum, 0),
            Verdict::Formed { cluster_id, quorum } => (cluster_id, quorum, 0),
            Verdict::Join { cluster_id, quorum } => (cluster_id, quorum, random_incarnation(random)),
            Verdict::Grow(quorum) => (own.cluster_id.clone(), quorum, properties.incarnation),
            Verdict::Refuse(why) => return Err(StartError::Cluster(why)),
            Verdict::Wait(missing) => {
                if last_logged.elapsed() > LOG_INTERVAL {
                    last_logged = Instant::now();
                    if missing.is_empty() {
                        tracing::info!(
                            "waiting for another voter to form the cluster; its log says which brokers it misses"
                        );
                    } else {
                        tracing::info!(?missing, "waiting for all voters to respond before forming a new cluster");
                    }
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
        };
        check_wanted_id(&cluster_id, config.wanted_id.as_deref())?;
        storage.join_cluster(&cluster_id, &quorum, incarnation)?;
        check_certified_id(storage, config.tls.as_ref())?;
        if quorum.len() == 1 && voters.len() > 1 {
            let all: Vec<String> = voters.iter().map(i32::to_string).collect();
            let command = format!("tidemark cluster voters {}", all.join(","));
            tracing::info!(
                command,
                "the cluster grew from a single broker, which is its only voter; run the command to add the others"
            );
        }
        tracing::info!(cluster_id, ?quorum, incarnation, "this broker is a member of the cluster");
        return Ok(Origin::of(incarnation));
    }
}

/// Fails if the data directory and this broker's certificate belong to different clusters.
pub(in crate::node) fn check_certified_id(storage: &Storage, tls: Option<&PeerTls>) -> Result<(), StartError> {
    let stored = storage.properties().cluster_id.clone();
    match tls.map(|tls| tls.name.cluster_id()) {
        Some(certified) if !stored.is_empty() && certified != stored => Err(StartError::Cluster(format!(
            "the data directory belongs to cluster {stored}, but the certificate in listener.name.raft.ssl.keystore.* is for \
             cluster {certified}; create certificates for the existing cluster with `tidemark cert init --bootstrap HOST:PORT`"
        ))),
        _ => Ok(()),
    }
}

/// Fails if the setting `cluster.id` names another cluster.
pub(in crate::node) fn check_wanted_id(actual: &str, wanted: Option<&str>) -> Result<(), StartError> {
    match wanted.filter(|wanted| !actual.is_empty() && *wanted != actual) {
        Some(wanted) => Err(StartError::Cluster(format!(
            "cluster.id is {wanted}, but the cluster has the id {actual}; correct or remove the setting"
        ))),
        None => Ok(()),
    }
}

/// Describes this broker's state.
pub(in crate::node) fn hello(storage: &Storage, config: &ClusterConfig) -> Hello {
    let properties = storage.properties();
    let voters = config.voters.iter().map(|voter| format!("{}@{}:{}", voter.id, voter.host, voter.port));
    Hello {
        cluster_id: properties.cluster_name(),
        directory_id: properties.directory_id.clone(),
        voters: voters.collect::<Vec<_>>().join(","),
        quorum: properties.quorum.clone(),
    }
}

async fn ask(
    transport: &Transport,
    config: &ClusterConfig,
    voters: &[i32],
    node_id: i32,
) -> Result<BTreeMap<i32, Hello>, StartError> {
    let others = voters.iter().copied().filter(|id| *id != node_id);
    let calls = others.map(|id| {
        let response = transport.call(id, Lane::Bulk, Kind::Hello as u8, vec![Bytes::new()], config.lease());
        async move { (id, response.await) }
    });
    let mut responses = BTreeMap::new();
    for (id, response) in join_all(calls).await {
        match response {
            Ok(response) => responses.extend(Hello::decode(&response).map(|hello| (id, hello))),
            Err(error) => check_release(&error)?,
        }
    }
    Ok(responses)
}

/// Fails if another broker refuses this one because the cluster's level is above those of this release.
fn check_release(error: &CallError) -> Result<(), StartError> {
    match error {
        CallError::NotAdmitted { broker_id, why: AdmissionError::Version { oldest, .. } }
            if *oldest > Format::PeerProtocol.newest_at(Release::OWN.level_max) =>
        {
            Err(StartError::Cluster(format!(
                "release {} does not support the cluster's level of tidemark.version; start the release that broker \
                 {broker_id} runs, which `tidemark cluster upgrade --dry-run` shows",
                Release::OWN
            )))
        }
        _ => Ok(()),
    }
}

/// Resolves if all other voters belong to another cluster, if one belongs to a recovery that excluded this directory,
/// or if one has a level that this release does not support.
pub(in crate::node) async fn foreign_cluster(
    transport: &Transport,
    storage: &Storage,
    config: &ClusterConfig,
) -> StartError {
    let own = storage.properties();
    let others: Vec<i32> = config.voters.iter().map(|voter| voter.id).filter(|id| *id != own.node_id).collect();
    loop {
        let mut foreign = Vec::new();
        for id in &others {
            let calls = transport.call(*id, Lane::Bulk, Kind::Hello as u8, vec![Bytes::new()], config.lease());
            match calls.await {
                // A voter that is still waiting has an empty cluster id.
                Err(CallError::NotAdmitted { why: AdmissionError::Cluster { theirs }, .. }) if !theirs.is_empty() => {
                    if own.was_left_out_of(&theirs) {
                        return StartError::Cluster(format!(
                            "the cluster was recovered without this directory, according to broker {id}: join it with an empty directory"
                        ));
                    }
                    tracing::warn!(broker = id, theirs, own = own.cluster_id, "voter belongs to another cluster");
                    foreign.push((id, theirs));
                }
                Err(error) => {
                    if let Err(too_old) = check_release(&error) {
                        return too_old;
                    }
                }
                Ok(_) => {}
            }
        }
        if let Some((id, theirs)) = foreign.first().filter(|_| foreign.len() == others.len()) {
            return StartError::Cluster(format!(
                "the directory holds the data of cluster {}, and broker {id} belongs to cluster {theirs}: join it with an empty directory",
                own.cluster_id
            ));
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Registers the addresses of the voters with the transport.
pub(in crate::node) fn introduce(transport: &Arc<Transport>, config: &ClusterConfig) {
    for voter in &config.voters {
        transport.set_peer(voter.id, &voter.host, voter.port);
    }
}
