//! Writes the packets of a server, within the limits that the client has announced.

use bytes::Bytes;
use tidemark_server_gateway::SharedValues;

use super::{
    Ack, Version,
    fields::{put_varint, varint_len},
    property::{self, REASON_STRING, Value},
};
use crate::{
    name,
    refusal::{Reason, Refusal, Result},
};

/// The largest remaining length.
const BODY_BYTES_MAX: usize = (1 << 28) - 1;

/// A PUBLISH for one subscriber.
pub(crate) struct Outgoing<'a> {
    pub name: &'a str,
    pub id: u16,
    pub qos: u8,
    pub retain: bool,
    pub is_repeat: bool,
    /// The encoded properties of the message, and those of this delivery.
    pub properties: [&'a [u8]; 2],
    pub payload: &'a Bytes,
}

impl<'a> Outgoing<'a> {
    /// A message at QoS 0 without properties.
    pub fn plain(name: &'a str, payload: &'a Bytes) -> Self {
        Self { name, id: 0, qos: 0, retain: false, is_repeat: false, properties: [&[], &[]], payload }
    }
}

/// The packets that wait to be sent to one client.
#[derive(Default)]
pub(crate) struct Encoder {
    /// What is sent before `bytes`, in reverse order. A large payload is not copied, because its subscribers share it.
    pub earlier: Vec<Bytes>,
    pub bytes: Vec<u8>,
    /// The number of packets in both.
    pub count: u32,
    pub version: Version,
    pub packet_bytes_max: Option<u32>,
    /// Whether acknowledgements may have a reason string.
    pub wants_reasons: bool,
}

impl Encoder {
    pub fn is_v5(&self) -> bool {
        self.version == Version::V5
    }

    pub fn unsent_bytes(&self) -> usize {
        self.earlier.iter().map(Bytes::len).sum::<usize>() + self.bytes.len()
    }

    /// Appends a packet, unless it is too large for the client.
    pub(super) fn packet(&mut self, first: u8, header: &[&[u8]], properties: Option<&[&[u8]]>, payload: &[u8]) -> bool {
        let fits = self.head(first, header, properties, payload.len());
        if fits {
            self.bytes.extend_from_slice(payload);
        }
        fits
    }

    /// Like [`Self::packet`], but the caller appends the payload.
    fn head(&mut self, first: u8, header: &[&[u8]], properties: Option<&[&[u8]]>, payload_bytes: usize) -> bool {
        let total = |parts: &[&[u8]]| parts.iter().map(|part| part.len()).sum::<usize>();
        let properties = properties.filter(|_| self.is_v5());
        let len = total(header) + properties.map(total).map_or(0, |len| varint_len(len) + len) + payload_bytes;
        if len > BODY_BYTES_MAX || self.packet_bytes_max.is_some_and(|max| 1 + varint_len(len) + len > max as usize) {
            return false;
        }
        self.count += 1;
        let out = &mut self.bytes;
        out.reserve(5 + len - if SharedValues::covers(payload_bytes) { payload_bytes } else { 0 });
        out.push(first);
        put_varint(out, len);
        header.iter().for_each(|part| out.extend_from_slice(part));
        if let Some(parts) = properties {
            put_varint(out, total(parts));
            parts.iter().for_each(|part| out.extend_from_slice(part));
        }
        true
    }

    /// Appends a packet with a reason string, or without it if it would be too large.
    fn explained(&mut self, first: u8, header: &[&[u8]], refusal: Option<&Refusal>, payload: &[u8]) {
        let mut reason = Vec::new();
        if let Some(text) = refusal.and_then(|refusal| name::text(refusal.text.as_bytes())) {
            property::put(&mut reason, REASON_STRING, Value::Bytes(text.as_bytes()));
        }
        let _ = self.packet(first, header, Some(&[&reason]), payload) || self.packet(first, header, Some(&[]), payload);
    }

    pub fn accept_connection(&mut self, has_session: bool, properties: &[u8]) -> Result {
        let header = [u8::from(has_session && self.version != Version::V31), 0];
        Reason::PacketTooLarge.unless(
            self.packet(0x20, &[&header], Some(&[properties]), &[]),
            "CONNACK exceeds the client's Maximum Packet Size",
        )
    }

    pub fn refuse_connection(&mut self, refusal: &Refusal) {
        use Reason::*;
        let code = match (refusal.reason, self.is_v5()) {
            (KeepAliveTimeout, _) | (Malformed | ProtocolError | PacketTooLarge | InvalidTopicName, false) => return,
            (TakenOver | ShuttingDown, true) => Unavailable as u8,
            (reason, true) => reason as u8,
            (UnsupportedVersion, _) => 1,
            (InvalidClientId, _) => 2,
            (BadLogin, _) => 4,
            (NotAuthorized | QuotaExceeded, _) => 5,
            _ => 3,
        };
        self.explained(0x20, &[&[0, code]], Some(refusal), &[]);
    }

    /// Returns false if the packet is too large for the client.
    pub fn publish(&mut self, outgoing: &Outgoing<'_>) -> bool {
        let Outgoing { name, id, qos, retain, is_repeat, ref properties, payload } = *outgoing;
        let (first, id) = (0x30 | u8::from(is_repeat) << 3 | qos << 1 | u8::from(retain), id.to_be_bytes());
        let header: [&[u8]; 3] =
            [&(name.len() as u16).to_be_bytes(), name.as_bytes(), if qos > 0 { &id[..] } else { &[] }];
        if !SharedValues::covers(payload.len()) {
            return self.packet(first, &header, Some(properties), payload);
        }
        let fits = self.head(first, &header, Some(properties), payload.len());
        if fits {
            self.earlier.splice(..0, [payload.clone(), std::mem::take(&mut self.bytes).into()]);
        }
        fits
    }

    /// Only MQTT 5 can carry a refusal.
    pub fn ack(&mut self, kind: Ack, id: u16, refusal: Option<&Refusal>) {
        let id = id.to_be_bytes();
        match refusal.filter(|_| self.is_v5()) {
            Some(own) => {
                self.explained(kind as u8, &[&id, &[own.reason as u8]], refusal.filter(|_| self.wants_reasons), &[])
            }
            None => self.short(&[kind as u8, 2, id[0], id[1]]),
        }
    }

    /// `results` has the granted QoS of each filter.
    pub fn subscribed(&mut self, id: u16, results: &[Result<u8>]) {
        use Reason::*;
        let code = |result: &Result<u8>| match result.as_ref().map_err(|refusal| refusal.reason) {
            Ok(qos) => *qos,
            Err(reason @ (NotAuthorized | InvalidFilter | QuotaExceeded)) if self.is_v5() => reason as u8,
            Err(_) => Unspecified as u8,
        };
        let (codes, first): (Vec<_>, _) =
            (results.iter().map(code).collect(), results.iter().find_map(|result| result.as_ref().err()));
        self.explained(0x90, &[&id.to_be_bytes()], first.filter(|_| self.wants_reasons), &codes);
    }

    pub fn unsubscribed(&mut self, id: u16, existed: &[bool]) {
        let codes: Vec<_> =
            existed.iter().filter(|_| self.is_v5()).map(|existed| if *existed { 0 } else { 0x11 }).collect();
        self.explained(0xB0, &[&id.to_be_bytes()], None, &codes);
    }

    pub fn ping_response(&mut self) {
        self.short(&[0xD0, 0]);
    }

    fn short(&mut self, packet: &[u8]) {
        self.count += 1;
        self.bytes.extend_from_slice(packet);
    }

    /// Before MQTT 5, a server closes the connection without a packet.
    pub fn disconnect(&mut self, refusal: &Refusal) {
        if self.is_v5() {
            let reason = if refusal.reason == Reason::Unavailable { Reason::Busy } else { refusal.reason };
            self.explained(0xE0, &[&[reason as u8]], Some(refusal), &[]);
        }
    }
}
