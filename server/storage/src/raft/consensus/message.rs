//! The encoding of requests and responses between Raft members. Integers are big-endian, and every length is checked
//! against the remaining bytes. `transport` adds the framing, and `serve` handles the requests.
//!
//! ```text
//! request     topic id (16 bytes), partition i32, kind u8, recipient u64, then by kind:
//!   append    vote, previous log id, committed log id, count u32, frames as stored in a segment
//!             (indexes continue from the previous log id; a frame's term is its leader epoch)
//!   vote      vote, last log id, leadership transfer u8 (a pre-vote has the same fields)
//!   transfer  vote, new leader u64, last log id
//!   begin     vote, last log id, membership log id, membership length u32, membership, log start i64,
//!             file count u16, and per file: name length u8, name, length u64
//!   chunk     last log id, file u16, offset u64, data
//!   end       vote, last log id; response: vote, or empty while the snapshot is not installed
//!   log end   empty; response: is leader u8, is complete u8, term u64, last log id
//!   heartbeat see `heartbeat`
//! vote        term u64, node u64, committed u8
//! log id      present u8, term u64, index u64
//! ```

use bytes::{BufMut, Bytes, BytesMut};
use openraft::{
    entry::RaftEntry,
    impls::leader_id_std::LeaderId,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tidemark_record::{BatchHeader, FieldReader, fields::Number};

use super::{
    config::{LogId, RaftTypes, StoredMembership, Vote},
    entry::{Effect, Entry, Frame, Payload},
    membership,
    serve::ServeError,
    snapshot::SnapshotMeta,
    transfer::FILES_MAX,
};
use crate::{
    os::checksum,
    raft::{node_id::NodeId, storage::directory::ReplicaKey},
};

/// The maximum number of entries accepted in one append. openraft sends fewer.
const ENTRIES_MAX: u32 = 65_536;

/// The type of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Transfer = 4,
    SnapshotBegin = 5,
    SnapshotPiece = 6,
    SnapshotEnd = 7,
    LogEndReport = 8,
    Heartbeat = 9,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Append,
            2 => Self::Vote,
            3 => Self::PreVote,
            4 => Self::Transfer,
            5 => Self::SnapshotBegin,
            6 => Self::SnapshotPiece,
            7 => Self::SnapshotEnd,
            8 => Self::LogEndReport,
            9 => Self::Heartbeat,
            _ => return None,
        })
    }
}

/// The header of a request: its partition, type and recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    pub key: ReplicaKey,
    pub kind: Kind,
    pub to: NodeId,
}

/// A message that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed Raft message: {0}")]
pub struct MalformedMessage(pub(super) &'static str);

const TOO_SHORT: MalformedMessage = MalformedMessage("it is too short");

/// Reads Raft's values from the front of a message. Frames and chunks stay slices of it.
pub(super) struct Fields<'a> {
    message: &'a Bytes,
    reader: FieldReader<'a>,
}

impl<'a> Fields<'a> {
    pub fn new(message: &'a Bytes) -> Self {
        Self { message, reader: FieldReader::new(message) }
    }
    pub fn number<N: Number>(&mut self) -> Result<N, MalformedMessage> {
        self.reader.be().ok_or(TOO_SHORT)
    }
    pub fn flag(&mut self) -> Result<bool, MalformedMessage> {
        self.reader.flag().ok_or(MalformedMessage("a flag is missing, or is neither 0 nor 1"))
    }
    /// Reads a term that fits into a leader epoch. A larger one would stop the Raft group.
    fn term(&mut self) -> Result<u64, MalformedMessage> {
        let term = self.number::<u64>()?;
        i32::try_from(term).map(|_| term).map_err(|_| MalformedMessage("a term exceeds the maximum leader epoch"))
    }
    pub fn vote(&mut self) -> Result<Vote, MalformedMessage> {
        let leader_id = LeaderId { term: self.term()?, voted_for: NodeId::from(self.number::<u64>()?) };
        Ok(Vote { leader_id, committed: self.flag()? })
    }
    pub fn log_id(&mut self) -> Result<Option<LogId>, MalformedMessage> {
        let (is_present, term, index) = (self.flag()?, self.term()?, self.number::<u64>()?);
        if index == u64::MAX {
            return Err(MalformedMessage("an index is too large"));
        }
        Ok(is_present.then(|| LogId::new_term_index(term, index)))
    }
    pub fn key(&mut self) -> Result<ReplicaKey, MalformedMessage> {
        Ok((self.reader.uuid().ok_or(TOO_SHORT)?, self.number()?))
    }

    fn bytes(&mut self, len: usize) -> Result<Bytes, MalformedMessage> {
        Ok(self.message.slice_ref(self.reader.bytes(len).ok_or(TOO_SHORT)?))
    }
    pub fn end(&self) -> Result<(), MalformedMessage> {
        if self.reader.is_empty() { Ok(()) } else { Err(MalformedMessage("it has trailing bytes")) }
    }
}

pub(super) fn put_key(out: &mut BytesMut, (topic_id, partition): &ReplicaKey) {
    out.put_slice(topic_id.as_bytes());
    out.put_i32(*partition);
}

pub(super) fn put_vote(out: &mut BytesMut, vote: &Vote) {
    out.put_u64(vote.leader_id.term);
    out.put_u64(vote.leader_id.voted_for.as_u64());
    out.put_u8(vote.committed.into());
}

pub(super) fn put_log_id(out: &mut BytesMut, id: Option<&LogId>) {
    out.put_u8(id.is_some().into());
    out.put_u64(id.map_or(0, |id| id.leader_id.term));
    out.put_u64(id.map_or(0, |id| id.index));
}

impl Head {
    pub fn encode(&self, capacity: usize) -> BytesMut {
        let mut out = BytesMut::with_capacity(29 + capacity);
        put_key(&mut out, &self.key);
        out.put_u8(self.kind as u8);
        out.put_u64(self.to.as_u64());
        out
    }

    pub fn decode(fields: &mut Fields<'_>) -> Result<Self, MalformedMessage> {
        let key = fields.key()?;
        let kind = Kind::from_byte(fields.number::<u8>()?).ok_or(MalformedMessage("its kind is unknown"))?;
        Ok(Self { key, kind, to: NodeId::from(fields.number::<u64>()?) })
    }
}

/// Encodes an append request without copying the frames, and returns it with its CRC-32C.
pub(super) fn append(head: Head, request: AppendEntriesRequest<RaftTypes>) -> (Vec<Bytes>, u32) {
    let mut out = head.encode(64);
    put_vote(&mut out, &request.vote);
    put_log_id(&mut out, request.prev_log_id.as_ref());
    put_log_id(&mut out, request.leader_commit.as_ref());
    out.put_u32(request.entries.len() as u32);
    let (mut parts, mut crc) = (Vec::with_capacity(1 + 2 * request.entries.len()), checksum::crc32c(&out));
    parts.push(out.freeze());
    for entry in request.entries {
        if let Payload::Frame(frame) = entry.payload {
            crc = frame.extend_checksum(crc);
            parts.extend([frame.head, frame.bytes].into_iter().filter(|part| !part.is_empty()));
        }
    }
    (parts, crc)
}

/// Decodes an append request and verifies the length and checksum of every frame.
pub(super) fn read_append(fields: &mut Fields<'_>) -> Result<AppendEntriesRequest<RaftTypes>, ServeError> {
    let (vote, prev_log_id, leader_commit) = (fields.vote()?, fields.log_id()?, fields.log_id()?);
    let count = fields.number::<u32>()?;
    if count > ENTRIES_MAX || count as usize > fields.reader.rest().len() / tidemark_record::HEADER_LEN {
        return Err(MalformedMessage("the entry count exceeds the message size").into());
    }
    let mut entries = Vec::with_capacity(count as usize);
    let mut index = prev_log_id.map_or(0, |id| id.index + 1);
    let mut last_term = prev_log_id.map_or(0, |id| id.leader_id.term);
    for _ in 0..count {
        let header =
            BatchHeader::parse(fields.reader.rest()).map_err(|_| MalformedMessage("an entry is not a valid frame"))?;
        let frame = fields.bytes(header.size_in_bytes()).map_err(|_| MalformedMessage("a frame is truncated"))?;
        tidemark_record::batch::verify(&frame).map_err(|_| ServeError::DamagedFrame { index })?;
        let term =
            u64::try_from(header.partition_leader_epoch).map_err(|_| MalformedMessage("a frame has no epoch"))?;
        if term < last_term || term > vote.leader_id.term {
            return Err(MalformedMessage("epochs are out of order").into());
        }
        last_term = term;
        let id = LogId::new_term_index(term, index);
        let frame = Frame::new(&header, frame);
        if frame.effect == Effect::Unknown {
            return Err(ServeError::UnknownFrame { index });
        }
        entries.push(Entry::new(id, Payload::Frame(frame)));
        index = index.checked_add(1).ok_or(MalformedMessage("an index is too large"))?;
    }
    fields.end()?;
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

pub(super) fn append_response(response: &AppendResult<RaftTypes>) -> Bytes {
    let mut out = BytesMut::with_capacity(18);
    match response {
        Ok(_) => out.put_u8(0),
        Err(AppendError::Conflict { log_id: _, hint: _ }) => out.put_u8(1),
        Err(AppendError::HigherVote(vote)) => {
            out.put_u8(2);
            put_vote(&mut out, vote);
        }
    }
    out.freeze()
}

/// Decodes the response to an append of the entries after `before`, up to `last`.
pub(super) fn read_append_response(
    bytes: &Bytes,
    before: Option<LogId>,
    last: Option<LogId>,
) -> Result<AppendResult<RaftTypes>, MalformedMessage> {
    let mut fields = Fields::new(bytes);
    let response = match fields.number::<u8>()? {
        0 => Ok(last),
        1 => {
            let log_id = before.ok_or(MalformedMessage("it reports a conflict at the start of the log"))?;
            Err(AppendError::Conflict { log_id, hint: None })
        }
        2 => Err(AppendError::HigherVote(fields.vote()?)),
        _ => return Err(MalformedMessage("its kind is unknown")),
    };
    fields.end()?;
    Ok(response)
}

pub(super) fn vote(head: Head, request: &VoteRequest<RaftTypes>) -> Vec<Bytes> {
    let mut out = head.encode(48);
    put_vote(&mut out, &request.vote);
    put_log_id(&mut out, request.last_log_id.as_ref());
    out.put_u8(request.leadership_transfer_from.is_some().into());
    vec![out.freeze()]
}

/// Decodes a vote request for a member whose vote is `own`. The message does not name the leader that has authorised a
/// transfer, but its target campaigns in the very next term.
pub(super) fn read_vote(
    fields: &mut Fields<'_>,
    own: Option<Vote>,
) -> Result<VoteRequest<RaftTypes>, MalformedMessage> {
    let mut request = VoteRequest::<RaftTypes>::new(fields.vote()?, fields.log_id()?);
    if fields.flag()? {
        request.leadership_transfer_from = own.filter(|own| own.leader_id.term + 1 == request.vote.leader_id.term);
    }
    if request.vote.committed {
        return Err(MalformedMessage("a candidate claims to be elected"));
    }
    fields.end()?;
    Ok(request)
}

pub(super) fn vote_response(response: &VoteResponse<RaftTypes>) -> Bytes {
    let mut out = BytesMut::with_capacity(40);
    put_vote(&mut out, &response.vote);
    out.put_u8(response.vote_granted.into());
    put_log_id(&mut out, response.last_log_id.as_ref());
    out.freeze()
}

pub(super) fn read_vote_response(bytes: &Bytes) -> Result<VoteResponse<RaftTypes>, MalformedMessage> {
    let mut fields = Fields::new(bytes);
    let (vote, granted, last) = (fields.vote()?, fields.flag()?, fields.log_id()?);
    fields.end()?;
    Ok(VoteResponse::new(vote, last, granted))
}

pub(super) fn transfer(head: Head, request: &TransferLeaderRequest<RaftTypes>) -> Vec<Bytes> {
    let mut out = head.encode(48);
    put_vote(&mut out, request.from_leader());
    out.put_u64(request.to_node_id().as_u64());
    put_log_id(&mut out, request.last_log_id());
    vec![out.freeze()]
}

pub(super) fn read_transfer(fields: &mut Fields<'_>) -> Result<TransferLeaderRequest<RaftTypes>, MalformedMessage> {
    let request = TransferLeaderRequest::new(fields.vote()?, NodeId::from(fields.number::<u64>()?), fields.log_id()?);
    fields.end()?;
    Ok(request)
}

pub(super) fn transfer_response(response: &TransferLeaderResponse<RaftTypes>) -> Bytes {
    let mut out = BytesMut::with_capacity(40);
    match response {
        Ok(()) => out.put_u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.put_u8(1);
            put_vote(&mut out, expected);
            put_vote(&mut out, actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.put_u8(2);
            put_log_id(&mut out, expected.as_ref());
            put_log_id(&mut out, actual.as_ref());
        }
    }
    out.freeze()
}

pub(super) fn read_transfer_response(bytes: &Bytes) -> Result<TransferLeaderResponse<RaftTypes>, MalformedMessage> {
    let mut fields = Fields::new(bytes);
    let response = match fields.number::<u8>()? {
        0 => Ok(()),
        1 => Err(TransferLeaderError::VoteChanged { expected: fields.vote()?, actual: fields.vote()? }),
        2 => Err(TransferLeaderError::LogNotFlushed { expected: fields.log_id()?, actual: fields.log_id()? }),
        _ => return Err(MalformedMessage("its kind is unknown")),
    };
    fields.end()?;
    Ok(response)
}

/// A member's report of where its log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogEndReport {
    /// Whether the member is the leader of `term`. Otherwise `term` is the term of its last vote.
    pub leads: bool,
    /// Whether the member is known to hold every entry that it has acknowledged.
    pub whole: bool,
    pub term: u64,
    pub last: Option<LogId>,
}

/// Encodes a request that has no body.
pub(super) fn ask(head: Head) -> Vec<Bytes> {
    vec![head.encode(0).freeze()]
}

pub(super) fn account(account: &LogEndReport) -> Bytes {
    let mut out = BytesMut::with_capacity(27);
    out.put_u8(account.leads.into());
    out.put_u8(account.whole.into());
    out.put_u64(account.term);
    put_log_id(&mut out, account.last.as_ref());
    out.freeze()
}

pub(super) fn read_account(bytes: &Bytes) -> Result<LogEndReport, MalformedMessage> {
    let mut fields = Fields::new(bytes);
    let (leads, whole) = (fields.flag()?, fields.flag()?);
    let account = LogEndReport { leads, whole, term: fields.term()?, last: fields.log_id()? };
    fields.end()?;
    Ok(account)
}

/// The request that starts a snapshot transfer.
#[derive(Debug)]
pub(super) struct SnapshotStart {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub log_start_offset: i64,
    /// Name and length of each file.
    pub files: Vec<(String, u64)>,
}

/// The response to the start of a snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BeginResponse {
    GoOn,
    HigherVote(Vote),
}

/// A chunk of one snapshot file.
#[derive(Debug)]
pub(super) struct Chunk {
    pub last: Option<LogId>,
    pub file: u16,
    pub offset: u64,
    pub bytes: Bytes,
}

pub(super) fn begin(head: Head, begin: &SnapshotStart) -> Vec<Bytes> {
    let mut out = head.encode(256);
    put_vote(&mut out, &begin.vote);
    put_log_id(&mut out, begin.meta.last_log_id.as_ref());
    put_log_id(&mut out, begin.meta.last_membership.log_id().as_ref());
    let words = membership::encode(begin.meta.last_membership.membership());
    out.put_u32(words.len() as u32);
    out.put_slice(&words);
    out.put_i64(begin.log_start_offset);
    let files = &begin.files[..begin.files.len().min(FILES_MAX)];
    out.put_u16(files.len() as u16);
    for (name, len) in files {
        out.put_u8(name.len() as u8);
        out.put_slice(name.as_bytes());
        out.put_u64(*len);
    }
    vec![out.freeze()]
}

pub(super) fn read_begin(fields: &mut Fields<'_>) -> Result<SnapshotStart, MalformedMessage> {
    let (vote, last_log_id, members_id) = (fields.vote()?, fields.log_id()?, fields.log_id()?);
    let len = fields.number::<u32>()? as usize;
    let words = fields.bytes(len)?;
    let members = membership::decode(&words).ok_or(MalformedMessage("the membership cannot be decoded"))?;
    let log_start_offset = fields.number()?;
    let count = fields.number::<u16>()?;
    let mut files = Vec::new();
    for _ in 0..count {
        let len = usize::from(fields.number::<u8>()?);
        let name = fields.bytes(len)?;
        let name =
            std::str::from_utf8(&name).map_err(|_| MalformedMessage("a file name is not valid UTF-8"))?.to_owned();
        files.push((name, fields.number::<u64>()?));
    }
    fields.end()?;
    if last_log_id.is_none_or(|last| last.leader_id.term > vote.leader_id.term || members_id > Some(last)) {
        return Err(MalformedMessage("the snapshot is empty or has a later term than its leader"));
    }
    let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::new(members_id, members) };
    Ok(SnapshotStart { vote, meta, log_start_offset, files })
}

pub(super) fn begin_response(response: BeginResponse) -> Bytes {
    let mut out = BytesMut::with_capacity(18);
    match response {
        BeginResponse::GoOn => out.put_u8(0),
        BeginResponse::HigherVote(vote) => {
            out.put_u8(1);
            put_vote(&mut out, &vote);
        }
    }
    out.freeze()
}

pub(super) fn read_begin_response(bytes: &Bytes) -> Result<BeginResponse, MalformedMessage> {
    let mut fields = Fields::new(bytes);
    let response = if fields.flag()? { BeginResponse::HigherVote(fields.vote()?) } else { BeginResponse::GoOn };
    fields.end()?;
    Ok(response)
}

pub(super) fn piece(head: Head, piece: Chunk) -> Vec<Bytes> {
    let mut out = head.encode(32);
    put_log_id(&mut out, piece.last.as_ref());
    out.put_u16(piece.file);
    out.put_u64(piece.offset);
    vec![out.freeze(), piece.bytes]
}

pub(super) fn read_piece(fields: &mut Fields<'_>) -> Result<Chunk, MalformedMessage> {
    let (last, file, offset) = (fields.log_id()?, fields.number::<u16>()?, fields.number::<u64>()?);
    let bytes = fields.bytes(fields.reader.rest().len())?;
    Ok(Chunk { last, file, offset, bytes })
}

pub(super) fn end(head: Head, vote: &Vote, last: Option<&LogId>) -> Vec<Bytes> {
    let mut out = head.encode(40);
    put_vote(&mut out, vote);
    put_log_id(&mut out, last);
    vec![out.freeze()]
}

pub(super) fn read_end(fields: &mut Fields<'_>) -> Result<(Vote, Option<LogId>), MalformedMessage> {
    let end = (fields.vote()?, fields.log_id()?);
    fields.end()?;
    Ok(end)
}

/// Encodes the response to the end of a transfer. `None` means that the snapshot is not installed yet.
pub(super) fn end_response(vote: Option<&Vote>) -> Bytes {
    let mut out = BytesMut::with_capacity(17);
    if let Some(vote) = vote {
        put_vote(&mut out, vote);
    }
    out.freeze()
}

pub(super) fn read_end_response(bytes: &Bytes) -> Result<Option<Vote>, MalformedMessage> {
    let mut fields = Fields::new(bytes);
    let vote = if fields.reader.is_empty() { None } else { Some(fields.vote()?) };
    fields.end()?;
    Ok(vote)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_has_a_first_level() {
        use crate::metadata::Format;
        Format::RaftRequest.assert_lists(|kind| Kind::from_byte(kind).is_some());
    }
}
