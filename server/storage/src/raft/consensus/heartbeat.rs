//! The encoding of a session's heartbeat and of its response. `message` has the header and the fields.
//!
//! ```text
//! request    header with an empty partition, session u64, is first u8, count u32, and per change: topic id, partition i32,
//!            is offer u8, and for an offer: recipient u64, vote, committed log id
//! response   empty if the session has ended; else count u32, is current u8 per change, count u32, and per dropped
//!            registration: topic id, partition i32
//! ```

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

use super::{
    config::{LogId, Vote},
    message::{Fields, Head, Kind, MalformedMessage, put_key, put_log_id, put_vote},
};
use crate::raft::{node_id::NodeId, storage::directory::ReplicaKey};

/// The most changes in one heartbeat, which then has about 128 KiB.
pub(super) const CHANGES_MAX: usize = 2048;

/// A broker's sign of life, with the changes of its leaders' registrations.
#[derive(Debug)]
pub(super) struct Heartbeat {
    pub session: u64,
    /// Whether the heartbeat begins the session, and thus ends the sender's previous one.
    pub is_first: bool,
    pub changes: Vec<Change>,
}

/// Registers a group's leader, or without an offer withdraws it.
#[derive(Debug)]
pub(super) struct Change {
    pub key: ReplicaKey,
    pub offer: Option<Offer>,
}

/// What a leader tells a follower when it registers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offer {
    pub to: NodeId,
    pub vote: Vote,
    pub committed: Option<LogId>,
}

#[derive(Debug)]
pub(super) struct HeartbeatResponse {
    /// For each change: whether the follower is registered and needs nothing from its leader.
    pub is_current: Vec<bool>,
    /// The groups whose members have ended their registrations.
    pub dropped: Vec<ReplicaKey>,
}

pub(super) fn encode(to: NodeId, heartbeat: &Heartbeat) -> Vec<Bytes> {
    let mut out = Head { key: (Uuid::nil(), 0), kind: Kind::Heartbeat, to }.encode(13 + 63 * heartbeat.changes.len());
    out.put_u64(heartbeat.session);
    out.put_u8(heartbeat.is_first.into());
    out.put_u32(heartbeat.changes.len() as u32);
    for Change { key, offer } in &heartbeat.changes {
        put_key(&mut out, key);
        out.put_u8(offer.is_some().into());
        if let Some(Offer { to, vote, committed }) = offer {
            out.put_u64(to.as_u64());
            put_vote(&mut out, vote);
            put_log_id(&mut out, committed.as_ref());
        }
    }
    vec![out.freeze()]
}

pub(super) fn read(fields: &mut Fields<'_>) -> Result<Heartbeat, MalformedMessage> {
    let (session, is_first) = (fields.number()?, fields.flag()?);
    let changes = list(fields, |fields| {
        let key = fields.key()?;
        let offer = match fields.flag()? {
            true => {
                Some(Offer { to: fields.number::<u64>()?.into(), vote: fields.vote()?, committed: fields.log_id()? })
            }
            false => None,
        };
        Ok(Change { key, offer })
    })?;
    fields.end()?;
    Ok(Heartbeat { session, is_first, changes })
}

pub(super) fn response(response: Option<&HeartbeatResponse>) -> Bytes {
    let mut out = BytesMut::new();
    if let Some(HeartbeatResponse { is_current, dropped }) = response {
        out.put_u32(is_current.len() as u32);
        out.extend(is_current.iter().copied().map(u8::from));
        out.put_u32(dropped.len() as u32);
        dropped.iter().for_each(|key| put_key(&mut out, key));
    }
    out.freeze()
}

pub(super) fn read_response(bytes: &Bytes) -> Result<Option<HeartbeatResponse>, MalformedMessage> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let mut fields = Fields::new(bytes);
    let response =
        HeartbeatResponse { is_current: list(&mut fields, Fields::flag)?, dropped: list(&mut fields, Fields::key)? };
    fields.end()?;
    Ok(Some(response))
}

fn list<'a, T>(
    fields: &mut Fields<'a>,
    read: impl Fn(&mut Fields<'a>) -> Result<T, MalformedMessage>,
) -> Result<Vec<T>, MalformedMessage> {
    match fields.number::<u32>()? as usize {
        count @ ..=CHANGES_MAX => (0..count).map(|_| read(fields)).collect(),
        _ => Err(MalformedMessage("a heartbeat has too many changes")),
    }
}
