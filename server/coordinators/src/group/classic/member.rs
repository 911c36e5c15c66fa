//! A member of a classic group.

use bytes::Bytes;

use super::effects::{Token, UNASSIGNED};
use crate::group::{
    message::{JoinGroup, JoinedMember, MemberDescription},
    record::MemberValue,
};

/// A member.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The name and metadata of each protocol in order of preference, without duplicates.
    pub protocols: Vec<(String, Bytes)>,
    pub assignment: Bytes,
    /// The member's waiting JoinGroup request.
    pub joining: Option<Token>,
    /// The member's waiting SyncGroup request.
    pub syncing: Option<Token>,
    /// The member has never received a generation. It may not know its id, and times out even while it waits.
    pub is_new: bool,
    /// When its session ends.
    pub session_ends_ms: Option<u64>,
}

impl Member {
    pub fn joining(request: JoinGroup, id: String) -> Self {
        Self {
            id,
            instance_id: request.group_instance_id,
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: distinct(request.protocols),
            assignment: UNASSIGNED,
            joining: None,
            syncing: None,
            is_new: true,
            session_ends_ms: None,
        }
    }

    /// Restores a member from its record, which holds only the selected protocol.
    pub fn loaded(value: MemberValue, protocol: &str) -> Self {
        let session_timeout_ms = value.session_timeout_ms;
        Self {
            id: value.member_id,
            instance_id: value.group_instance_id,
            client_id: value.client_id,
            client_host: value.client_host,
            rebalance_timeout_ms: match value.rebalance_timeout_ms {
                -1 => session_timeout_ms,
                ms => ms,
            },
            session_timeout_ms,
            protocols: vec![(protocol.to_owned(), value.subscription)],
            assignment: value.assignment,
            joining: None,
            syncing: None,
            is_new: false,
            session_ends_ms: None,
        }
    }

    pub fn value(&self, protocol: &str, assignment: Bytes) -> MemberValue {
        MemberValue {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment,
        }
    }

    /// The member's metadata for a protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let mut found = self.protocols.iter().filter(|(name, _)| name == protocol);
        found.next().map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    pub fn described(&self, protocol: Option<&str>) -> MemberDescription {
        MemberDescription {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            metadata: protocol.map(|protocol| self.metadata(protocol)).unwrap_or_default(),
            assignment: self.assignment.clone(),
        }
    }

    pub fn as_joined(&self, protocol: &str) -> JoinedMember {
        JoinedMember {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            metadata: self.metadata(protocol),
        }
    }

    /// Whether the member is waiting for a response and therefore need not send heartbeats.
    pub fn is_awaiting_response(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }
}

/// Removes duplicate protocol names. The metadata is copied, so that it does not keep the whole request in memory.
pub fn distinct(protocols: Vec<(String, Bytes)>) -> Vec<(String, Bytes)> {
    let mut kept: Vec<(String, Bytes)> = Vec::with_capacity(protocols.len());
    let mut names = std::collections::HashSet::new();
    for (name, metadata) in protocols {
        if names.insert(name.clone()) {
            kept.push((name, Bytes::copy_from_slice(&metadata)));
        }
    }
    kept
}
