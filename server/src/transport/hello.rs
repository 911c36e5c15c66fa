//! The handshake messages between brokers. `admission` decides whether a caller is admitted.
//!
//! ```text
//! "TMRK" | oldest version u8 | newest version u8 | payload length u16 | payload | checksum of all before u32
//! hello    lane u8, from i32, to i32, incarnation 16, process 16, cluster id
//! tunnel   0x80, from i32, cluster id
//! detour   0x81, from i32, to i32, cluster id
//! answer   code u8, broker id i32, incarnation 16, cluster id
//! ```
//! The envelope and the response must never change, so that brokers of any two versions can explain a rejection.

use std::{io, ops::RangeInclusive};

use tidemark_record::FieldReader;
use tokio::io::{AsyncRead, AsyncReadExt};
use uuid::Uuid;

use super::{
    close::Close,
    error::AdmissionError,
    identity::{Identity, Lane},
};
use crate::os::checksum;

const MAGIC: [u8; 4] = *b"TMRK";
/// Takes the place of the lane in the first message of a tunnel.
const TUNNEL: u8 = 0x80;
/// The same for a tunnel to a third broker. Only pings lead to one, and they need level 3.
const DETOUR: u8 = 0x81;
const PREFIX_BYTES: usize = 8;
const PAYLOAD_BYTES_MAX: usize = 512;
/// The versions of the protocol between brokers that this build speaks. Each level of `tidemark.version` has its own,
/// so that a cluster can shut out the releases that do not support its level. The handshake is the same in all.
pub(super) const VERSIONS: RangeInclusive<u8> = 1..=4;

/// The caller's first message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) lane: Lane,
    pub(super) from: i32,
    pub(super) to: i32,
    pub(super) incarnation: Uuid,
    /// A random id that is new at every start.
    pub(super) process: Uuid,
    pub(super) cluster_id: String,
}

/// A handshake message whose payload has not been decoded.
#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) oldest: u8,
    pub(super) newest: u8,
    payload: Vec<u8>,
}

impl Hello {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut payload = vec![self.lane.code()];
        payload.extend(self.from.to_be_bytes());
        payload.extend(self.to.to_be_bytes());
        payload.extend(self.incarnation.as_bytes());
        payload.extend(self.process.as_bytes());
        payload.extend(self.cluster_id.as_bytes());
        enveloped(*VERSIONS.start(), &payload)
    }

    /// Decodes an envelope of a supported version.
    pub(super) fn decode(envelope: &Envelope) -> Result<Self, Close> {
        let ((lane, from, to, incarnation, process), cluster_id) = with_cluster_id(&envelope.payload, |fields| {
            Some((fields.byte()?, fields.int()?, fields.int()?, fields.uuid()?, fields.uuid()?))
        })?;
        let lane = Lane::from_code(lane).ok_or(Close::Hello("no such lane"))?;
        Ok(Self { lane, from, to, incarnation, process, cluster_id })
    }
}

/// The first message of a tunnel.
#[derive(Debug)]
pub(super) struct TunnelHello {
    pub(super) from: i32,
    /// The broker to whose port the bytes must be forwarded.
    pub(super) onward: Option<i32>,
    pub(super) cluster_id: String,
}

impl TunnelHello {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut payload = vec![if self.onward.is_some() { DETOUR } else { TUNNEL }];
        payload.extend(self.from.to_be_bytes());
        payload.extend(self.onward.into_iter().flat_map(i32::to_be_bytes));
        payload.extend(self.cluster_id.as_bytes());
        enveloped(*VERSIONS.start(), &payload)
    }

    /// Returns `None` if the message is not for a tunnel.
    pub(super) fn decode(envelope: &Envelope) -> Result<Option<Self>, Close> {
        let ((from, onward), cluster_id) = match envelope.payload.split_first() {
            Some((&TUNNEL, payload)) => with_cluster_id(payload, |fields| Some((fields.int()?, None)))?,
            Some((&DETOUR, payload)) => with_cluster_id(payload, |fields| Some((fields.int()?, Some(fields.int()?))))?,
            _ => return Ok(None),
        };
        Ok(Some(Self { from, onward, cluster_id }))
    }
}

/// The response to a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HelloResponse {
    /// 0 if the caller is admitted, and otherwise the kind of rejection.
    code: u8,
    pub(super) broker_id: i32,
    pub(super) incarnation: Uuid,
    cluster_id: String,
    /// The oldest version that the sender accepts.
    pub(super) oldest: u8,
}

impl HelloResponse {
    pub(super) fn new(us: &Identity, refused: Option<&AdmissionError>) -> Self {
        let code = match refused {
            None => 0,
            Some(AdmissionError::Version { .. }) => 1,
            Some(AdmissionError::Cluster { .. } | AdmissionError::NoCluster) => 2,
            Some(AdmissionError::Target { .. }) => 3,
            Some(AdmissionError::DuplicateId) => 4,
            Some(AdmissionError::Full) => 6,
        };
        let Identity { cluster_id, broker_id, incarnation } = us.clone();
        Self { code, broker_id, incarnation, cluster_id, oldest: *VERSIONS.start() }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut payload = vec![self.code];
        payload.extend(self.broker_id.to_be_bytes());
        payload.extend(self.incarnation.as_bytes());
        payload.extend(self.cluster_id.as_bytes());
        enveloped(self.oldest, &payload)
    }

    pub(super) fn decode(envelope: &Envelope) -> Result<Self, Close> {
        let ((code, broker_id, incarnation), cluster_id) =
            with_cluster_id(&envelope.payload, |fields| Some((fields.byte()?, fields.int()?, fields.uuid()?)))?;
        Ok(Self { code, broker_id, incarnation, cluster_id, oldest: envelope.oldest })
    }

    /// Checks that the caller was admitted, and that the intended broker of the same cluster responded.
    pub(super) fn validate(self, envelope: &Envelope, us: &Identity, to: i32) -> Result<Self, AdmissionError> {
        match self.code {
            1 => Err(AdmissionError::Version { oldest: envelope.oldest, newest: envelope.newest }),
            4 => Err(AdmissionError::DuplicateId),
            0 | 2 | 3 if self.cluster_id.is_empty() && !us.cluster_id.is_empty() => Err(AdmissionError::NoCluster),
            0 | 2 | 3 if self.cluster_id != us.cluster_id && !us.cluster_id.is_empty() => {
                Err(AdmissionError::Cluster { theirs: self.cluster_id })
            }
            0 if self.broker_id == to => Ok(self),
            0 | 2 | 3 => Err(AdmissionError::Target { actual: self.broker_id }),
            _ => Err(AdmissionError::Full),
        }
    }
}

impl Envelope {
    /// Checks that this build supports one of the peer's versions from `oldest` on.
    pub(super) fn check_versions(&self, oldest: u8) -> Result<(), AdmissionError> {
        match self.oldest <= *VERSIONS.end() && self.newest >= oldest {
            true => Ok(()),
            false => Err(AdmissionError::Version { oldest: self.oldest, newest: self.newest }),
        }
    }

    /// Reads an envelope. The length is validated before anything is allocated.
    pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Self, Close> {
        let mut prefix = [0; PREFIX_BYTES];
        let (magic, rest) = prefix.split_at_mut(MAGIC.len());
        if let Err(error) = stream.read_exact(magic).await {
            return Err(if error.kind() == io::ErrorKind::UnexpectedEof { Close::Peer } else { error.into() });
        }
        if magic != MAGIC {
            return Err(foreign(magic));
        }
        stream.read_exact(rest).await.map_err(cut)?;
        let len = usize::from(u16::from_be_bytes([rest[2], rest[3]]));
        if len > PAYLOAD_BYTES_MAX {
            return Err(Close::Hello("too long"));
        }
        let mut payload = vec![0; len];
        stream.read_exact(&mut payload).await.map_err(cut)?;
        let crc = stream.read_u32().await.map_err(cut)?;
        if crc != checksum::append(checksum::crc32c(&prefix), &payload) {
            return Err(Close::Hello("checksum mismatch"));
        }
        Ok(Self { oldest: prefix[4], newest: prefix[5], payload })
    }
}

fn cut(error: io::Error) -> Close {
    if error.kind() == io::ErrorKind::UnexpectedEof { Close::InsideFrame } else { error.into() }
}

fn foreign(first: &[u8]) -> Close {
    let http: [&[u8]; 9] = [b"GET ", b"POST", b"PUT ", b"HEAD", b"OPTI", b"DELE", b"PATC", b"CONN", b"PRI "];
    Close::Foreign(match first {
        _ if http.contains(&first) => "HTTP",
        [0x16, 0x03, ..] => "TLS",
        // The length prefix of a Kafka request starts with 0.
        [0, ..] => "the Kafka protocol",
        _ => "another protocol",
    })
}

fn enveloped(oldest: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.extend([oldest, *VERSIONS.end()]);
    out.extend((payload.len() as u16).to_be_bytes());
    out.extend(payload);
    let crc = checksum::crc32c(&out);
    out.extend(crc.to_be_bytes());
    out
}

/// Reads the fields of a payload, and the cluster id that follows them.
fn with_cluster_id<T>(
    payload: &[u8],
    read: impl FnOnce(&mut FieldReader<'_>) -> Option<T>,
) -> Result<(T, String), Close> {
    let mut fields = FieldReader::new(payload);
    let read = read(&mut fields).ok_or(Close::Hello("too short"))?;
    let cluster_id = str::from_utf8(fields.rest()).map_err(|_| Close::Hello("the cluster id is not UTF-8"))?;
    Ok((read, cluster_id.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_has_a_first_level() {
        use crate::metadata::Format;
        Format::PeerProtocol.assert_lists(|version| VERSIONS.contains(&version));
        let level = Format::PeerProtocol.first_level(*VERSIONS.end());
        assert_eq!(
            level,
            Some(crate::metadata::Release::OWN.level_max),
            "a new cluster takes its level from this version"
        );
    }
}
