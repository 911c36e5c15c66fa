//! The packets that only a client writes or reads, which a bridge needs.

use super::{
    Connect, Encoder, Options, Version,
    decode::BRIDGE_BIT,
    fields::{Fields, put_binary},
    property::{self, Value},
};
use crate::refusal::{Reason, Result};

/// CONNACK.
pub(crate) struct Welcome {
    pub code: u8,
    pub has_session: bool,
    properties: Vec<u8>,
}

impl Welcome {
    pub fn decode(packet: &[u8]) -> Result<Self> {
        let mut fields = Fields::new(packet);
        let (_, _, flags, code) = (fields.byte()?, fields.varint()?, fields.byte()?, fields.byte()?);
        let len = if fields.rest().is_empty() { 0 } else { fields.varint()? };
        let welcome = Self { code, has_session: flags & 1 == 1, properties: fields.bytes(len as usize)?.to_vec() };
        let is_valid = property::each(&welcome.properties)
            .all(|(id, value)| id == property::MAXIMUM_QOS || property::is_valid(id, value));
        Reason::ProtocolError.unless(is_valid, "a property has a value that MQTT does not allow").map(|()| welcome)
    }

    pub fn number(&self, id: u8) -> Option<u32> {
        property::number(&self.properties, id)
    }
}

impl Encoder {
    pub fn connect(&mut self, connect: &Connect) {
        let (name, level): (&[u8], u8) = match self.version {
            Version::V31 => (b"\0\x06MQIsdp", 3),
            Version::V311 => (b"\0\x04MQTT", 4),
            Version::V5 => (b"\0\x04MQTT", 5),
        };
        let (mut flags, mut properties, mut payload) = (u8::from(connect.clean_start) << 1, Vec::new(), Vec::new());
        property::put(&mut properties, property::SESSION_EXPIRY, Value::Number(connect.session_expiry_s));
        property::put(&mut properties, property::RECEIVE_MAXIMUM, Value::Number(connect.receive_max.into()));
        put_binary(&mut payload, connect.client_id.as_bytes());
        if let Some((will, _)) = &connect.will {
            flags |= 4 | will.qos << 3 | u8::from(will.retain) << 5;
            payload.extend(self.is_v5().then_some(0));
            [will.name.as_bytes(), &will.payload].into_iter().for_each(|field| put_binary(&mut payload, field));
        }
        for (flag, field) in [(0x80, connect.user.as_deref().map(str::as_bytes)), (0x40, connect.password.as_deref())] {
            if let Some(field) = field {
                flags |= flag;
                put_binary(&mut payload, field);
            }
        }
        let level = if connect.is_bridge { level | BRIDGE_BIT } else { level };
        self.packet(
            0x10,
            &[name, &[level, flags], &connect.keep_alive_s.to_be_bytes()],
            Some(&[&properties]),
            &payload,
        );
    }

    pub fn subscribe(&mut self, id: u16, filter: &str, options: Options) {
        let mut payload = Vec::new();
        put_binary(&mut payload, filter.as_bytes());
        payload.push(if self.is_v5() { options.0 } else { options.qos() });
        self.packet(0x82, &[&id.to_be_bytes()], Some(&[]), &payload);
    }

    pub fn unsubscribe(&mut self, id: u16, filter: &str) {
        let mut payload = Vec::new();
        put_binary(&mut payload, filter.as_bytes());
        self.packet(0xA2, &[&id.to_be_bytes()], Some(&[]), &payload);
    }

    pub fn ping(&mut self) {
        self.packet(0xC0, &[], None, &[]);
    }

    pub fn leave(&mut self) {
        self.packet(0xE0, &[], None, &[]);
    }
}
