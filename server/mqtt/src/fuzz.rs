//! Feeds arbitrary bytes to the parsers. The fuzzer checks that they never panic.

use bytes::Bytes;
use tidemark_client::Record;

use crate::{
    message::{self, Message},
    mosquitto::BridgeConfig,
    name,
    packet::{self, Packet, Publish, Version},
    policy::{AclFile, PasswordFile},
    retained,
    session::Session,
};

/// Reads the packets of a connection.
///
/// # Panics
/// A message has changed on its way through a record.
pub fn packets(bytes: &[u8]) {
    let _ = packet::Welcome::decode(bytes);
    let (mut rest, mut version) = (Bytes::copy_from_slice(bytes), Version::default());
    while let Ok(Some(len)) = packet::packet_len(&rest)
        && let Ok(packet) = packet::decode(&rest.split_to(len.min(rest.len())), &mut version)
    {
        if let Packet::Publish(content) = packet
            && !content.name.is_empty()
            // The broker stores no message with a reserved name.
            && !name::is_reserved(&content.name)
        {
            let sent = Message { content: Publish { id: 0, alias: None, ..content }, ..Message::default() };
            let written = sent.clone().into_record(None);
            let record =
                Record { offset: 0, timestamp_ms: 0, key: written.key, value: written.value, headers: written.headers };
            assert!(message::name_of(&record).map(|name| Message::of_record(name, &record)) == Some(sent));
        }
    }
}

/// Reads a stored session and a retained message.
pub fn rows(bytes: &[u8]) {
    let row = Bytes::copy_from_slice(bytes);
    let _ = (Session::decode(&row).map(|session| session.encode(0)), retained::decode(&row));
}

/// Reads a text as the block of a bridge, as an ACL file and as a password file.
pub fn files(bytes: &[u8]) {
    let (text, path) = (String::from_utf8_lossy(bytes), std::path::Path::new("fuzz"));
    let _ = (BridgeConfig::parse("fuzz", &text), AclFile::parse(path, &text), PasswordFile::parse(path, &text));
}
