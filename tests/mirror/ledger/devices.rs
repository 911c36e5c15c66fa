//! MQTT as a way in and out, and commands with a lifetime on their way to a device at the edge.

use std::time::Duration;

use harness::mqtt::{Connect, Message, Mqtt, PUBACK, QOS1};
use serde_json::json;

use super::{book::Book, request::request, site::Door};

/// The name of a way in, and of the reader that subscribes to it alone. MQTT cannot report a gap.
pub const MQTT: &str = "MQTT";
/// The same for commands, which no other reader gets.
pub const COMMANDS: &str = "commands";

pub fn publish(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let id = book.open().new_ids(1).start;
    let code = Connect::default().try_to(door.mqtt).ok()?.try_publish(&Message::new(
        QOS1,
        &format!("ledger/{id}"),
        &json!({"id": id}).to_string(),
    ))?;
    (code == 0).then(|| vec![id])
}

pub fn command(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let id = book.open().new_ids(1).start;
    (request(door.http, "POST /v1/commands/acme/pump?command=c&ttl=1d", &[], &json!({"id": id}).to_string())?.status
        == 202)
        .then(|| vec![id])
}

/// Receives a message with each call, and connects again after a failure.
pub fn listener(
    reader: &'static str,
    connect: impl Fn(&Door) -> Option<Mqtt>,
) -> impl FnMut(&Book, &Door) -> Option<()> {
    let mut open = None;
    move |book, door| {
        let mut client = open.take().or_else(|| connect(door))?;
        if client.has_input(Duration::from_millis(100)) {
            let message = client.read().and_then(|packet| Message::decode(&packet, false))?;
            book.receive(reader, |own| own.add(&message.payload.into(), (0, 0)));
            client.ack(PUBACK, message.id);
        }
        open = Some(client);
        Some(())
    }
}

pub fn resume(door: &Door) -> Option<Mqtt> {
    Connect { expiry_s: u32::MAX, ..Connect::persistent("reader") }.try_to(door.mqtt).ok()
}

pub fn log_in(door: &Door, password: &str) -> Option<Mqtt> {
    let mut client = Connect::user("pump@acme", password).try_to(door.devices).ok()?;
    client.try_subscribe("c///q/#", 1).map(|_| client)
}
