//! A separate encoder for the protocol between brokers, so that the tests do not share the broker's mistakes.

use std::{io::Read, net::TcpStream};

/// The call that carries a request of a Raft group's member.
pub const RAFT: u8 = 2;
/// Kinds of such requests.
pub const APPEND: u8 = 1;
pub const VOTE: u8 = 2;
pub const PRE_VOTE: u8 = 3;
pub const BEGIN: u8 = 5;
pub const PIECE: u8 = 6;
pub const END: u8 = 7;
/// Forms of a frame.
pub const RESPONSE: u8 = 1;
pub const REFUSAL: u8 = 2;
pub const FRAME_HEADER: usize = 24;

/// The handshake of a connection.
#[derive(Clone, Copy)]
pub struct Hello<'a> {
    pub versions: [u8; 2],
    pub lane: u8,
    pub from: i32,
    pub to: i32,
    pub cluster_id: &'a str,
}

impl Hello<'_> {
    pub fn encode(&self) -> Vec<u8> {
        let ids = [&[self.lane][..], &self.from.to_be_bytes(), &self.to.to_be_bytes(), &[3; 32]].concat();
        let words = [&ids[..], self.cluster_id.as_bytes()].concat();
        let len = (words.len() as u16).to_be_bytes();
        checked([&b"TMRK"[..], &self.versions, &len, &words].concat())
    }
}

fn checked(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(crc32c(&bytes).to_be_bytes());
    bytes
}

/// Recomputes the checksum that ends the first `end` bytes.
pub fn forged(mut bytes: Vec<u8>, end: usize) -> Vec<u8> {
    let crc = crc32c(&bytes[..end - 4]);
    bytes[end - 4..end].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0_u32, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| if crc & 1 == 1 { crc >> 1 ^ 0x82f6_3b78 } else { crc >> 1 })
    })
}

/// The code of the response to a hello; `None`: closed.
pub fn hello_response(stream: &mut TcpStream) -> Option<u8> {
    let mut prefix = [0; 8];
    stream.read_exact(&mut prefix).ok()?;
    assert_eq!(prefix[..4], *b"TMRK");
    let mut words = vec![0; usize::from(u16::from_be_bytes([prefix[6], prefix[7]])) + 4];
    stream.read_exact(&mut words).ok()?;
    words.first().copied()
}

pub fn call(kind: u8, id: u64, body: &[u8]) -> Vec<u8> {
    let head = [&(body.len() as u32).to_be_bytes()[..], &[kind, 0, 0, 0], &id.to_be_bytes()].concat();
    [checked([&head[..], &crc32c(body).to_be_bytes()].concat()), body.to_vec()].concat()
}

/// The next frame's form and body; `None`: closed.
pub fn response(stream: &mut TcpStream) -> Option<(u8, Vec<u8>)> {
    let mut header = [0; FRAME_HEADER];
    stream.read_exact(&mut header).ok()?;
    let mut body = vec![0; u32::from_be_bytes([header[0], header[1], header[2], header[3]]) as usize];
    stream.read_exact(&mut body).ok()?;
    Some((header[5], body))
}

/// The next frame that is a refusal.
pub fn refusal(stream: &mut TcpStream) -> Option<(u8, Vec<u8>)> {
    std::iter::from_fn(|| response(stream)).find(|(form, _)| *form == REFUSAL)
}

pub fn head(topic_id: &[u8; 16], kind: u8, to: u64) -> Vec<u8> {
    [&topic_id[..], &0_i32.to_be_bytes(), &[kind], &to.to_be_bytes()].concat()
}

pub fn vote(term: u64, node: u64, committed: bool) -> Vec<u8> {
    [&term.to_be_bytes()[..], &node.to_be_bytes(), &[committed.into()]].concat()
}

pub fn log_id(id: Option<(u64, u64)>) -> Vec<u8> {
    let (term, index) = id.unwrap_or((0, 0));
    [&[id.is_some().into()][..], &term.to_be_bytes(), &index.to_be_bytes()].concat()
}

/// Whether a response to a vote grants it.
pub fn granted(body: &[u8]) -> bool {
    body[17] == 1
}

/// One batch of one record, in a leader epoch.
pub fn batch(epoch: i32) -> Vec<u8> {
    let record = [&[36, 0, 0, 0, 1, 24][..], &b"twelve bytes"[..], &[0]].concat();
    let behind_crc = [
        &[0, 0, 0, 0, 0, 0][..],
        &[0; 16],
        &(-1_i64).to_be_bytes(),
        &(-1_i16).to_be_bytes(),
        &(-1_i32).to_be_bytes(),
        &1_i32.to_be_bytes(),
        &record,
    ]
    .concat();
    let rest = [&epoch.to_be_bytes()[..], &[2], &crc32c(&behind_crc).to_be_bytes(), &behind_crc].concat();
    [&0_i64.to_be_bytes()[..], &(rest.len() as i32).to_be_bytes(), &rest].concat()
}

/// The three voters that a segment's membership frame names.
pub fn voters_in(segment: &[u8]) -> Vec<u64> {
    let ids = |bytes: &[u8]| -> Vec<u64> { bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect() };
    let found = segment.windows(28).filter(|window| window[..4] == [1, 1, 0, 3]).map(|window| ids(&window[4..]));
    let brokers = |ids: &Vec<u64>| ids.iter().map(|id| id >> 32).eq(1..=3);
    found.into_iter().find(brokers).expect("a frame that names the voters")
}
