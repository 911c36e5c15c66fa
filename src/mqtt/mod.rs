//! `tidemark mqtt`: `command` lists clients and topics, and `bridge` manages the bridges to other brokers.

mod bridge;
mod command;

pub(crate) use bridge::Connection;
pub(crate) use command::MqttCommand;
