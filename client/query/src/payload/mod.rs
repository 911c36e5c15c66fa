//! Turns the binary payloads of devices into JSON, which is all that queries and tables know.
//!
//! `decoder` handles records, and `format` is what a query says about them. `proto_files` parses the schemas for
//! `protobuf`, and `births` finds the names for `sparkplug`.

mod birth;
mod births;
mod cbor;
mod decoder;
mod format;
mod influx;
mod moments;
mod narrowed;
mod proto_files;
mod protobuf;
mod senml;
mod sparkplug;
mod sparkplug_messages;
#[cfg(test)]
mod tests;
mod values;

pub(crate) use births::Births;
pub use decoder::Decoder;
pub(crate) use format::{Payload, for_each_part};
pub use proto_files::bundle_proto;
pub(crate) use proto_files::compile;
pub(crate) use sparkplug::mqtt_topic;
