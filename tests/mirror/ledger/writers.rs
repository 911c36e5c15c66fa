//! The ways in. Each function writes a few records, and returns those that were answered with success.

use std::time::Duration;

use harness::now_ms;
use rdkafka::{
    ClientContext,
    producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext},
};
use serde_json::{Value, json};
use tidemark_system::Mutex;

use super::{amqp, book::Book, devices, request::request, site::Door};
use crate::mirror::clocks::DAY_MS;

pub type Write = fn(&Book, &Door) -> Option<Vec<u64>>;

/// The name of each way, the pause between two writes in milliseconds, and its function.
pub const WAYS_IN: &[(&str, u64, Write)] = &[
    ("Kafka", 0, produce),
    (TRANSACTIONS, 0, transact),
    ("single posts", 50, post),
    ("uploads", 1000, upload),
    ("REST", 100, rest),
    (devices::MQTT, 100, devices::publish),
    (amqp::AMQP, 200, amqp::send),
];

const TRANSACTIONS: &str = "Kafka transactions";
const PATIENCE: Duration = Duration::from_secs(3);
const JSON: &str = "Content-Type: application/json";

fn value(id: u64) -> Value {
    json!({"id": id, "note": "x".repeat(100)})
}

#[derive(Default)]
struct Delivered(Mutex<Vec<u64>>);

impl ClientContext for Delivered {}

impl ProducerContext for Delivered {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, id: usize) {
        self.0.lock().extend(result.is_ok().then_some(id as u64));
    }
}

/// Sends a record with a timestamp from two days ago, so that its producer looks expired while it still retries.
fn send(producer: &BaseProducer<Delivered>, door: &Door, id: u64) -> Option<()> {
    let (key, payload) = (id.to_string(), value(id).to_string());
    let record = BaseRecord::with_opaque_to(door.topic, id as usize).key(&key).payload(&payload);
    producer.send(record.timestamp(now_ms() - 2 * DAY_MS)).ok()
}

/// Each call is a new idempotent producer, so the edge and the core give out the same producer ids.
fn produce(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let producer = door.config().set("enable.idempotence", "true").create_with_context(Delivered::default()).unwrap();
    let mut ids = book.open().new_ids(4);
    ids.try_for_each(|id| send(&producer, door, id))?;
    let _ = producer.flush(PATIENCE);
    Some(producer.context().0.lock().clone())
}

/// Aborts one transaction and commits the next.
fn transact(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let producer: BaseProducer<_> =
        door.config().set("transactional.id", "ledger").create_with_context(Delivered::default()).unwrap();
    producer.init_transactions(PATIENCE).ok()?;
    let begin = |will_abort| {
        let ids = book.open().new_transaction(TRANSACTIONS, 4, will_abort);
        producer.begin_transaction().ok()?;
        ids.clone().try_for_each(|id| send(&producer, door, id))?;
        producer.flush(PATIENCE).ok().map(|()| ids)
    };
    begin(true)?;
    producer.abort_transaction(PATIENCE).ok()?;
    let ids = begin(false)?;
    producer.commit_transaction(PATIENCE).ok().map(|()| ids.collect())
}

fn post(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let id = book.open().new_ids(1).start;
    let line = format!("POST /v1/streams/{}/records", door.topic);
    (request(door.http, &line, &[JSON], &value(id).to_string())?.status == 201).then(|| vec![id])
}

/// Reads only the status, and closes the connection.
fn upload(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let count = if book.open().has_small_uploads { 20 } else { 1500 };
    let ids = book.open().new_ids(count);
    let lines: Vec<_> = ids.clone().map(|id| value(id).to_string()).collect();
    let line = format!("POST /v1/streams/{}/records:bulk", door.topic);
    let status = request(door.http, &line, &["Content-Type: application/x-ndjson"], &lines.join("\n"))?.status;
    (status == 200).then(|| ids.collect())
}

fn rest(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let ids = book.open().new_ids(3);
    let records: Value = ids.clone().map(|id| json!({"key": id, "value": value(id)})).collect();
    let (line, body) = (format!("POST /topics/{}", door.topic), json!({"records": records}).to_string());
    let response = request(door.http, &line, &["Content-Type: application/vnd.kafka.json.v2+json"], &body)?.json()?;
    let results = ids.zip(response["offsets"].as_array()?);
    Some(results.filter(|(_, result)| result["offset"].is_u64()).map(|(id, _)| id).collect())
}
