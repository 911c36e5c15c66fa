//! The packets of MQTT 3.1, 3.1.1 and 5. This module does no I/O.

mod decode;
mod dialing;
mod encode;
mod fields;
mod incoming;
pub(crate) mod property;

pub use decode::HEADER_BYTES;
pub(crate) use decode::{PAYLOAD_BYTES_MAX, decode, packet_len};
pub(crate) use dialing::Welcome;
pub(crate) use encode::{Encoder, Outgoing};
pub(crate) use incoming::{Ack, Connect, Options, Packet, Publish, Version};
