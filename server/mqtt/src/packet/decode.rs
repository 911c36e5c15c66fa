//! Reads and checks the packets of a client.

use bytes::Bytes;

use super::{Ack, Connect, Options, Packet, Publish, Version, fields::Fields, property::*};
use crate::{
    name,
    refusal::{
        Reason::{self, Malformed, ProtocolError},
        Result,
    },
};

/// The largest payload that the settings can allow.
pub(crate) const PAYLOAD_BYTES_MAX: u32 = 16 << 20;
/// What a packet may have besides a payload of the allowed size.
pub const HEADER_BYTES: u32 = 64 << 10;
/// The number of filters in one packet.
const FILTERS_MAX: usize = 1000;
/// A bridge adds this to its protocol level.
pub(super) const BRIDGE_BIT: u8 = 0x80;

/// Returns the length of the packet with which the bytes begin, as soon as its fixed header is complete.
pub(crate) fn packet_len(bytes: &[u8]) -> Result<Option<usize>> {
    if bytes.len() < 5 && bytes.iter().skip(1).all(|byte| byte & 0x80 != 0) {
        return Ok(None);
    }
    let mut fields = Fields::new(&bytes[1..]);
    Ok(Some(fields.varint()? as usize + bytes.len() - fields.rest().len()))
}

/// Decodes one whole packet. A CONNECT sets `version`, also if it is refused.
pub(crate) fn decode(packet: &Bytes, version: &mut Version) -> Result<Packet> {
    let mut fields = Fields::new(packet);
    let (first, _) = (fields.byte()?, fields.varint()?);
    // MQTT 3.1 sets DUP when it repeats PUBREL, SUBSCRIBE or UNSUBSCRIBE.
    let first = if *version == Version::V31 && matches!(first, 0x6A | 0x8A | 0xAA) { first & !8 } else { first };
    let mut decoder = Decoder { fields, version };
    let decoded = match first {
        0x10 => Packet::Connect(Box::new(decoder.connect()?)),
        0x30..=0x3F => return decoder.publish(first, packet).map(Packet::Publish),
        0x40 => decoder.ack(Ack::Acknowledged)?,
        0x50 => decoder.ack(Ack::Received)?,
        0x62 => decoder.ack(Ack::Released)?,
        0x70 => decoder.ack(Ack::Completed)?,
        0x82 => decoder.subscribe()?,
        0xA2 => decoder.unsubscribe()?,
        0xC0 => Packet::Ping,
        0xE0 => {
            let (reason, properties) = decoder.reason(&[SESSION_EXPIRY, REASON_STRING, SERVER_REFERENCE])?;
            Packet::Disconnect { keeps_will: reason != 0, session_expiry_s: number(properties, SESSION_EXPIRY) }
        }
        0xB0 | 0xD0 => return Ok(Packet::Answer),
        0x90 => {
            let (id, _) = (decoder.fields.packet_id()?, decoder.properties(&[REASON_STRING])?);
            Packet::Subscribed { id, code: decoder.fields.byte()? }
        }
        0x20 | 0xF0 => return Err(ProtocolError.because("a client must not send this packet")),
        _ => return Err(Malformed.because("the packet has an unknown type or wrong flags")),
    };
    Malformed.unless(decoder.is_at_end(), "the packet has bytes after its last field").map(|()| decoded)
}

struct Decoder<'a> {
    fields: Fields<'a>,
    version: &'a mut Version,
}

impl<'a> Decoder<'a> {
    fn is_v5(&self) -> bool {
        *self.version == Version::V5
    }

    fn is_at_end(&self) -> bool {
        self.fields.rest().is_empty()
    }

    fn properties(&mut self, allowed: &[u8]) -> Result<&'a [u8]> {
        if self.is_v5() { read(&mut self.fields, allowed) } else { Ok(&[]) }
    }

    /// Reads a reason code and properties, both of which may be missing.
    fn reason(&mut self, allowed: &[u8]) -> Result<(u8, &'a [u8])> {
        let reason = if self.is_v5() && !self.is_at_end() { self.fields.byte()? } else { 0 };
        Ok((reason, if self.is_at_end() { &[] } else { self.properties(allowed)? }))
    }

    fn connect(&mut self) -> Result<Connect> {
        let (protocol, level) = (self.fields.binary()?, self.fields.byte()?);
        *self.version = match (protocol, level & !BRIDGE_BIT) {
            (b"MQIsdp", 3) => Version::V31,
            (b"MQTT", 4) => Version::V311,
            (b"MQTT", 5) => Version::V5,
            (b"MQTT" | b"MQIsdp", _) => {
                return Err(Reason::UnsupportedVersion
                    .because("the client asks for another version than MQTT 3.1, 3.1.1 and 5"));
            }
            _ => return Err(Malformed.because("the protocol is not MQTT")),
        };
        let (flags, keep_alive_s) = (self.fields.byte()?, self.fields.short()?);
        let [is_reserved, clean_start, has_will, retain, has_password, has_user] =
            [0, 1, 2, 5, 6, 7].map(|bit| flags >> bit & 1 == 1);
        let qos = flags >> 3 & 3;
        let is_valid = !is_reserved && qos < 3 && (has_will || (qos == 0 && !retain));
        Malformed.unless(is_valid && (has_user || !has_password || self.is_v5()), "CONNECT has wrong flags")?;
        let properties = self.properties(&[
            SESSION_EXPIRY,
            RECEIVE_MAXIMUM,
            MAXIMUM_PACKET_SIZE,
            TOPIC_ALIAS_MAXIMUM,
            REQUEST_RESPONSE_INFORMATION,
            REQUEST_PROBLEM_INFORMATION,
            AUTHENTICATION_METHOD,
            AUTHENTICATION_DATA,
        ])?;
        let lacks = |id| find(properties, id).is_none();
        Reason::BadAuthenticationMethod
            .unless(lacks(AUTHENTICATION_METHOD), "the broker has no enhanced authentication; send a password")?;
        ProtocolError.unless(lacks(AUTHENTICATION_DATA), "CONNECT has authentication data without a method")?;
        Ok(Connect {
            is_bridge: level & BRIDGE_BIT != 0,
            client_id: self.fields.text()?.to_owned(),
            will: has_will.then(|| self.will(qos, retain)).transpose()?,
            user: has_user.then(|| self.fields.text()).transpose()?.map(str::to_owned),
            password: has_password.then(|| self.fields.binary()).transpose()?.map(<[u8]>::to_vec),
            clean_start,
            keep_alive_s,
            session_expiry_s: number(properties, SESSION_EXPIRY).unwrap_or(0),
            receive_max: number(properties, RECEIVE_MAXIMUM).map_or(u16::MAX, |count| count as u16),
            packet_bytes_max: number(properties, MAXIMUM_PACKET_SIZE).unwrap_or(u32::MAX),
            aliases_max: number(properties, TOPIC_ALIAS_MAXIMUM).unwrap_or(0) as u16,
            wants_reasons: number(properties, REQUEST_PROBLEM_INFORMATION) != Some(0),
        })
    }

    /// Reads the properties of a message. `own` is the one in which a will and a PUBLISH differ.
    fn message(&mut self, own: u8) -> Result<(Publish, Option<u32>)> {
        let all =
            self.properties(&[PAYLOAD_FORMAT, MESSAGE_EXPIRY, CONTENT_TYPE, RESPONSE_TOPIC, CORRELATION_DATA, own])?;
        let (mut message, mut own_value) = (Publish::default(), None);
        for (id, value) in each(all) {
            match value {
                Value::Number(number) if id == own => own_value = Some(number),
                Value::Number(number) if id == MESSAGE_EXPIRY => message.expiry_s = Some(number),
                _ => put(&mut message.properties, id, value),
            }
        }
        Ok((message, own_value))
    }

    fn will(&mut self, qos: u8, retain: bool) -> Result<(Publish, u32)> {
        let (message, delay_s) = self.message(WILL_DELAY)?;
        let (name, payload) = (self.fields.text()?.to_owned(), Bytes::copy_from_slice(self.fields.binary()?));
        Reason::InvalidTopicName.unless(name::is_name(&name), "the will's topic is empty or has a wildcard")?;
        Ok((Publish { name, payload, qos, retain, ..message }, delay_s.unwrap_or(0)))
    }

    fn publish(&mut self, first: u8, packet: &Bytes) -> Result<Publish> {
        let (is_repeat, qos, retain) = (first & 8 != 0, first >> 1 & 3, first & 1 != 0);
        Malformed.unless(qos < 3 && (qos > 0 || !is_repeat), "PUBLISH has QoS 3, or DUP at QoS 0")?;
        let name = self.fields.text()?.to_owned();
        let id = if qos > 0 { self.fields.packet_id()? } else { 0 };
        let (message, alias) = self.message(TOPIC_ALIAS)?;
        ProtocolError.unless(!name.is_empty() || alias.is_some(), "PUBLISH has neither a topic nor an alias")?;
        Reason::InvalidTopicName.unless(name.is_empty() || name::is_name(&name), "the topic has a wildcard")?;
        let (alias, payload) = (alias.map(|alias| alias as u16), packet.slice_ref(self.fields.rest()));
        Ok(Publish { name, alias, id, qos, retain, payload, ..message })
    }

    fn ack(&mut self, kind: Ack) -> Result<Packet> {
        Ok(Packet::Ack { kind, id: self.fields.packet_id()?, has_failed: self.reason(&[REASON_STRING])?.0 >= 0x80 })
    }

    /// Reads the filter that follows `count` others, if there is one.
    fn filter(&mut self, count: usize) -> Result<Option<String>> {
        if self.is_at_end() {
            return ProtocolError.unless(count > 0, "the packet has no filter").map(|()| None);
        }
        Reason::QuotaExceeded.unless(count < FILTERS_MAX, "the packet has more than 1,000 filters")?;
        let filter = self.fields.text()?;
        let is_valid = name::is_filter(name::shared_filter(filter).unwrap_or(filter));
        Malformed.unless(is_valid, "a filter is empty or has a misplaced wildcard").map(|()| Some(filter.to_owned()))
    }

    fn subscribe(&mut self) -> Result<Packet> {
        let (id, mut filters) = (self.fields.packet_id()?, Vec::new());
        let subscription_id = number(self.properties(&[SUBSCRIPTION_ID])?, SUBSCRIPTION_ID).unwrap_or(0);
        while let Some(filter) = self.filter(filters.len())? {
            let options = Options(self.fields.byte()?);
            Malformed.unless(options.0 < if self.is_v5() { 0x40 } else { 4 }, "a subscription has reserved flags")?;
            ProtocolError
                .unless(options.qos() < 3 && options.0 < 0x30, "a subscription has QoS or Retain Handling 3")?;
            ProtocolError.unless(
                !options.no_local() || name::shared_filter(&filter).is_none(),
                "a shared subscription has No Local",
            )?;
            filters.push((filter, options));
        }
        Ok(Packet::Subscribe { id, subscription_id, filters })
    }

    fn unsubscribe(&mut self) -> Result<Packet> {
        let (id, _, mut filters) = (self.fields.packet_id()?, self.properties(&[])?, Vec::new());
        while let Some(filter) = self.filter(filters.len())? {
            filters.push(filter);
        }
        Ok(Packet::Unsubscribe { id, filters })
    }
}
