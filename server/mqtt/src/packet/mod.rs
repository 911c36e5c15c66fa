//! The packets of MQTT 3.1, 3.1.1 and 5 as a server reads and writes them. This module does no I/O.

mod decode;
mod encode;
mod fields;
mod incoming;
pub(crate) mod property;

pub(crate) use decode::{decode, packet_len};
pub(crate) use encode::{Encoder, Outgoing};
pub(crate) use incoming::{Ack, Connect, Options, Packet, Publish, Version};
