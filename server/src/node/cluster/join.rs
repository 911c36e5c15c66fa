//! Adds a directory that did not form the cluster to the metadata's Raft group, by a request to its leader.
//!
//! A broker that lost its disk replaces its former member and inherits its vote. Any other broker becomes a learner.
//! The request goes to the configured voters, which name the leader. `raft` changes the membership.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tidemark_record::FieldReader;
use tokio::time::Instant;

use super::{kind::Kind, links::Links, member::NO_MAJORITY, peer_service::Modules};
use crate::{
    auth::audit,
    config::ClusterConfig,
    metadata::Endpoint,
    node::StartError,
    raft::{NodeId, RaftGroupError},
    transport::{Caller, Lane, Refusal},
};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between two warnings about a missing leader.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Until it is registered, a member repeats its address, because the leader may have changed.
const REANNOUNCE_INTERVAL: Duration = Duration::from_secs(3);
/// The time that a restarting broker waits to learn whether it has been replaced.
const COME_BACK_WITHIN: Duration = Duration::from_secs(1);
/// Longest host name of DNS.
const HOST_BYTES_MAX: usize = 255;
/// The responses to a join request.
const REPLACED: &[u8] = b"replaced";
const IN: &[u8] = b"in";
const NOT_LEADER: &[u8] = b"not leader ";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::node) struct JoinRequest {
    /// The sender's member id in the metadata's Raft group.
    pub node: NodeId,
    /// Whether the sender's log shows that it already was a member.
    pub was_in: bool,
    /// The sender's port for brokers.
    pub raft: Endpoint,
}

impl JoinRequest {
    fn encode(&self) -> Bytes {
        let mut body = self.node.as_u64().to_be_bytes().to_vec();
        body.push(u8::from(self.was_in));
        body.extend(self.raft.port.to_be_bytes());
        body.extend(self.raft.host.as_bytes());
        body.into()
    }

    fn decode(body: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(body);
        let (node, was_in, port) = (NodeId::from(fields.be::<u64>()?), fields.flag()?, fields.short()?);
        let host = str::from_utf8(fields.rest()).ok().filter(|host| (1..=HOST_BYTES_MAX).contains(&host.len()))?;
        Some(Self { node, was_in, raft: Endpoint { host: host.to_owned(), port } })
    }
}

/// Sends join requests.
#[derive(Debug)]
pub(in crate::node) struct JoinClient<'a> {
    pub links: &'a Links,
    pub config: &'a ClusterConfig,
    pub joining: JoinRequest,
    /// Further brokers to contact: the voters in the local log, and the leaders named in responses.
    pub others: BTreeSet<i32>,
    /// Whether the leader reported a newer directory of this broker.
    pub replaced: bool,
}

impl JoinClient<'_> {
    /// Retries until this member is admitted. All brokers get the request, because any may be the next leader.
    pub async fn join(&mut self) {
        let mut last_logged = Instant::now();
        while !self.request_admission().await {
            if last_logged.elapsed() > LOG_INTERVAL {
                last_logged = Instant::now();
                let node = self.joining.node;
                tracing::warn!(%node, next_step = NO_MAJORITY, "cannot join the cluster, because no leader of the metadata log answers");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        tracing::info!(node = %self.joining.node, "joined the metadata log");
    }

    /// Repeats the request periodically. Resolves if another directory has replaced this one.
    pub async fn stay_known(&mut self) -> StartError {
        loop {
            tokio::time::sleep(REANNOUNCE_INTERVAL).await;
            self.request_admission().await;
            if let Err(replaced) = self.check_replaced() {
                return replaced;
            }
        }
    }

    /// Sends the request once, with a short timeout, before this broker takes part.
    ///
    /// # Errors
    /// Another directory has replaced this one.
    pub async fn come_back(&mut self) -> Result<(), StartError> {
        // Brokers that do not respond now are contacted again later.
        let _ = tokio::time::timeout(COME_BACK_WITHIN, self.request_admission()).await;
        self.check_replaced()
    }

    fn check_replaced(&self) -> Result<(), StartError> {
        let broker = self.joining.node.broker();
        let why = format!(
            "another data directory has replaced this one for broker {broker}: start with that one, or with an empty one"
        );
        if self.replaced { Err(StartError::Cluster(why)) } else { Ok(()) }
    }

    /// Sends the request to all known brokers and returns whether one admitted this member.
    async fn request_admission(&mut self) -> bool {
        let mut let_in = false;
        let listed = self.config.voters.iter().map(|voter| voter.id);
        let all: BTreeSet<i32> = listed.chain(self.others.iter().copied()).collect();
        for other in all.into_iter().filter(|other| *other != self.joining.node.broker()) {
            match self.links.call(other, Lane::Bulk, Kind::Join, self.joining.encode()).await {
                Ok(response) if *response == *IN => let_in = true,
                Ok(response) if *response == *REPLACED => self.replaced = true,
                Ok(response) => {
                    if let Some((leader, Endpoint { host, port })) = read_not_leader(&response)
                        && !self.config.names(leader)
                    {
                        self.links.transport.set_peer(leader, &host, port);
                        self.others.insert(leader);
                    }
                }
                Err(error) => tracing::debug!(broker = other, %error, "the join request failed"),
            }
        }
        let_in
    }
}

/// Builds the response of a follower, with the leader's id and address if they are known.
fn not_leader(leader: Option<(i32, &Endpoint)>) -> Bytes {
    let place = |(id, Endpoint { host, port }): (i32, &Endpoint)| format!("{id}@{host}:{port}");
    [NOT_LEADER, leader.map(place).unwrap_or_default().as_bytes()].concat().into()
}

fn read_not_leader(response: &[u8]) -> Option<(i32, Endpoint)> {
    let place = std::str::from_utf8(response.strip_prefix(NOT_LEADER)?).ok()?;
    let (id, address) = place.split_once('@')?;
    let (host, port) = address.rsplit_once(':')?;
    let fits = !host.is_empty() && host.len() <= HOST_BYTES_MAX;
    let endpoint = Endpoint { host: host.to_owned(), port: port.parse().ok()? };
    fits.then_some((id.parse().ok()?, endpoint))
}

/// Records the sender's address, and admits it if this broker leads the metadata log.
pub(super) async fn admit(modules: &Modules, from: Caller, body: &[u8]) -> Result<Vec<Bytes>, Refusal> {
    let joining =
        JoinRequest::decode(body).ok_or_else(|| Refusal::Close("the join request is malformed".to_owned()))?;
    if joining.node.broker() != from.broker_id {
        return Err(Refusal::Close("the join request names another broker".to_owned()));
    }
    // Keep the registered address of a live broker, so that a duplicate cannot divert its messages.
    let image = modules.controller.image();
    if image.broker(from.broker_id).is_none_or(|known| known.fenced) {
        modules.links.transport.set_peer(from.broker_id, &joining.raft.host, joining.raft.port);
    }
    let log = modules.partitions.metadata_log();
    // The broker's more recent votes and acknowledgements are in the other directory.
    if joining.was_in && log.role().leads() && log.is_replaced(joining.node) {
        return Ok(vec![Bytes::from_static(REPLACED)]);
    }
    let (voters, learners) = log.members();
    match log.admit(joining.node).await {
        Ok(()) => {
            if !voters.contains(&joining.node) && !learners.contains(&joining.node) {
                let Endpoint { host, port } = &joining.raft;
                audit::broker_joined(from.broker_id, &format!("{host}:{port}"), modules.links.transport.credential());
            }
            Ok(vec![Bytes::from_static(IN)])
        }
        Err(RaftGroupError::NotLeader { leader }) => {
            let leader = leader.and_then(|leader| image.broker(leader.broker()));
            let place = leader.and_then(|leader| Some((leader.id, leader.raft.as_ref()?)));
            Ok(vec![not_leader(place)])
        }
        Err(error) => Err(Refusal::Response(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_request_carries_an_address_and_is_validated() {
        let raft = Endpoint { host: "edge-7.example".into(), port: 9093 };
        let joining = JoinRequest { node: NodeId::new(4, 77), was_in: true, raft };
        let body = joining.encode();
        assert_eq!(JoinRequest::decode(&body), Some(joining));
        assert!((0..12).all(|len| JoinRequest::decode(&body[..len]).is_none()), "an empty host is not an address");
        let too_long = [&body[..11], &[b'h'; HOST_BYTES_MAX + 1]].concat();
        assert!(JoinRequest::decode(&too_long).is_none());
        assert!(JoinRequest::decode(&[&body[..11], &[0xff]].concat()).is_none(), "not UTF-8");
        assert!(JoinRequest::decode(&[&body[..8], &[2], &body[9..]].concat()).is_none());
    }

    #[test]
    fn a_non_leader_names_the_leader() {
        let leader = Endpoint { host: "core-2.example".into(), port: 9093 };
        assert_eq!(read_not_leader(&not_leader(Some((2, &leader)))), Some((2, leader)));
        for response in [&not_leader(None)[..], IN, b"not leader 2@:1", b"not leader 2@h:70000", b"not leader h:1", b""]
        {
            assert_eq!(read_not_leader(response), None);
        }
    }
}
