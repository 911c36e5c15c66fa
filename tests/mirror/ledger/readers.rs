//! The ways out. Each function makes a reader of committed records, which reads a little with every call and continues
//! where it was after a failure.

use std::{
    collections::BTreeSet,
    io::Read as _,
    thread::sleep,
    time::{Duration, Instant},
};

use rdkafka::{
    Message,
    consumer::{BaseConsumer, Consumer},
};
use serde_json::{Value, json};

use super::{
    amqp,
    book::{Book, Received},
    devices,
    queue::{self, QUEUE},
    request::{block, request},
    site::Door,
};
use crate::{
    program::CommandOutput,
    replay::setup::{Table, command},
};

type Read = Box<dyn FnMut(&Book, &Door) -> Option<()>>;
type Open = fn(&Door) -> Read;

/// The Kafka protocol cannot report a gap, so its readers learn of one from the mirror.
pub const KAFKA: &str = "Kafka";
pub const ROUTE: &str = "a route";
const PAGES: &str = "pages";
const EVENTS: &str = "the event stream";
const REST: &str = "REST";
const DOWNLOADS: &str = "downloads";
const EXPORT: &str = "the incremental export";

pub const WAYS_OUT: &[(&str, Open)] = &[
    (KAFKA, |door| kafka(door, KAFKA, door.topic)),
    (PAGES, pages),
    (EVENTS, events),
    (REST, rest),
    (DOWNLOADS, downloads),
    (EXPORT, export),
    (ROUTE, route),
    (amqp::AMQP, |_| Box::new(amqp::receive)),
    (QUEUE, |_| Box::new(queue::worker())),
    (devices::MQTT, |_| Box::new(devices::listener(devices::MQTT, devices::resume))),
];

fn kafka(door: &Door, reader: &'static str, topic: &str) -> Read {
    let mut config = door.config();
    config.set("group.id", reader).set("auto.offset.reset", "earliest").set("isolation.level", "read_committed");
    config.set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "500").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&[topic]).unwrap();
    Box::new(move |book, _| {
        let message = consumer.poll(Duration::from_millis(100))?.ok()?;
        let value = serde_json::from_slice(message.payload().unwrap()).unwrap();
        book.receive(reader, |own| own.add(&value, (message.partition().into(), message.offset())));
        Some(())
    })
}

/// Adds a route, and reads its target. A record that the route copies twice has two places there.
fn route(door: &Door) -> Read {
    let (mut read, line) =
        (None, format!(r#"route add all --from {} --to routed --where "value.id >= 0""#, door.topic));
    Box::new(move |book, door| {
        if read.is_none() && run(door, &line).err.contains("A route with this name exists") {
            read = Some(kafka(door, ROUTE, "routed"));
        }
        read.as_mut()?(book, door)
    })
}

pub fn run(door: &Door, line: &str) -> CommandOutput {
    CommandOutput::of(command(door.kafka, line).output().unwrap())
}

fn add_table(book: &Book, reader: &'static str, table: &Table) {
    book.receive(reader, |own| {
        for row in &table.rows {
            own.add(row, (row["_partition"].as_i64().unwrap(), row["_offset"].as_i64().unwrap()));
        }
        table.footer["notes"].as_array().unwrap().iter().for_each(|note| add_loss(own, note.as_str().unwrap()));
    });
}

fn downloads(_: &Door) -> Read {
    let mut position = "from=earliest".to_owned();
    Box::new(move |book, door| {
        let query = format!("missed=continue&select=*,CAST(value.id+AS+INTEGER)+AS+id&{position}");
        let line = format!("GET /v1/streams/{}/records.parquet?{query}", door.topic);
        let table = Table::parse(request(door.http, &line, &[], "")?.body.bytes().map_while(Result::ok).collect())?;
        add_table(book, DOWNLOADS, &table);
        position = format!("cursor={}", table.footer["next_cursor"].as_str().unwrap());
        sleep(Duration::from_millis(500));
        Some(())
    })
}

fn export(_: &Door) -> Read {
    let lake = tempfile::tempdir().unwrap();
    Box::new(move |book, door| {
        let options = r#"--allow-missed --select "*, CAST(value.id AS INTEGER) AS id""#;
        run(door, &format!("export {} -o {}/ {options}", door.topic, lake.path().display()));
        let (tables, mut places) = (Table::read_all(lake.path()), BTreeSet::new());
        for row in tables.iter().flat_map(|table| &table.rows) {
            assert!(places.insert((row["_partition"].as_i64(), row["_offset"].as_i64())), "{row} is in two files");
        }
        tables.iter().for_each(|table| add_table(book, EXPORT, table));
        sleep(Duration::from_secs(2));
        Some(())
    })
}

fn records_path(door: &Door) -> String {
    format!("GET /v1/streams/{}/records?isolation=read_committed", door.topic)
}

/// Notes a page or a 410, and returns the cursor with which to continue.
fn turn_page(book: &Book, reader: &'static str, page: &Value) -> Option<String> {
    book.receive(reader, |own| {
        page["records"].as_array().into_iter().flatten().for_each(|record| own.add_json(record));
        own.add_losses(&page["missed"]);
    });
    page["next_cursor"].as_str().map(str::to_owned)
}

fn pages(_: &Door) -> Read {
    let mut position = "offset=earliest".to_owned();
    Box::new(move |book, door| {
        let line = format!("{}&limit=1000&max_wait=200&{position}", records_path(door));
        position = format!("cursor={}", turn_page(book, PAGES, &request(door.http, &line, &[], "")?.json()?)?);
        Some(())
    })
}

/// Reconnects every second, as an `EventSource` behind an impatient proxy does.
fn events(_: &Door) -> Read {
    let mut last_id: Option<String> = None;
    Box::new(move |book, door| {
        let resume = last_id.as_ref().map(|id| format!("Last-Event-ID: {id}"));
        let headers: Vec<_> = resume.as_deref().into_iter().chain(["Accept: text/event-stream"]).collect();
        let mut response = request(door.http, &format!("{}&offset=earliest", records_path(door)), &headers, "")?;
        if response.status != 200 {
            last_id = Some(turn_page(book, EVENTS, &response.json()?)?);
            return Some(());
        }
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        response.body.get_ref().set_read_timeout(Some(second)).ok()?;
        while began.elapsed() < second {
            let event = block(&mut response.body)?;
            let field = |name: &str| event.iter().find_map(|line| line.strip_prefix(name));
            let data = field("data: ").map(|data| serde_json::from_str::<Value>(data).unwrap());
            match (field("event: "), data) {
                (None, Some(record)) => book.receive(EVENTS, |own| own.add_json(&record)),
                (Some("missed"), Some(report)) => book.receive(EVENTS, |own| own.add_losses(&report["missed"])),
                _ => {}
            }
            last_id = field("id: ").map(str::to_owned).or(last_id.take());
        }
        Some(())
    })
}

/// Commits after each poll, and makes a new instance when a restart has ended the old one.
fn rest(_: &Door) -> Read {
    const INSTANCE: &str = "/consumers/rest/instances/one";
    const ACCEPT: &str = "Accept: application/vnd.kafka.json.v2+json";
    Box::new(|book, door| {
        let post = |path: &str, body: &str| request(door.http, &format!("POST {path}"), &[], body);
        let response = request(door.http, &format!("GET {INSTANCE}/records?timeout=200"), &[ACCEPT], "")?;
        if response.status != 200 {
            let settings = json!({
                "name": "one", "format": "json", "enable.auto.commit": false, "isolation.level": "read_committed",
            });
            post("/consumers/rest", &settings.to_string())?;
            post(&format!("{INSTANCE}/subscription"), &json!({"topics": [door.topic]}).to_string());
            return None;
        }
        let header = response.head.iter().find(|line| line.to_lowercase().starts_with("missed-records:")).cloned();
        let records = response.json()?;
        book.receive(REST, |own| {
            records.as_array().unwrap().iter().for_each(|record| own.add_json(record));
            for loss in header.iter().flat_map(|header| header.split(',')) {
                let [partition, from, to] = [";partition=", ";from=", ";to="].map(|name| number_after(loss, name));
                own.reported.push((partition, from..to));
            }
        });
        post(&format!("{INSTANCE}/offsets"), "").map(drop)
    })
}

fn number_after(text: &str, words: &str) -> i64 {
    let rest = text.split_once(words).unwrap_or_else(|| panic!("`{words}` is not in `{text}`")).1;
    rest.split(|next: char| !next.is_ascii_digit()).next().unwrap().parse().unwrap()
}

/// Notes the offsets that a sentence names, if it names any.
fn add_loss(received: &mut Received, line: &str) {
    if line.contains(", offset") {
        let words =
            if line.contains(", offsets ") { [".t-", ", offsets ", " to "] } else { [".t-", ", offset ", ", offset "] };
        let [partition, first, last] = words.map(|words| number_after(line, words));
        received.reported.push((partition, first..last + 1));
    }
}

/// Reads the whole topic once with `tidemark consume`.
pub fn consume(door: &Door, options: &str) -> Received {
    let (output, mut received) = (run(door, &format!("consume {} --json {options}", door.topic)), Received::default());
    output.out.lines().for_each(|line| received.add_json(&serde_json::from_str(line).unwrap()));
    output.err.lines().for_each(|line| add_loss(&mut received, line));
    assert!(output.code == Some(0) || !received.reported.is_empty(), "{}", output.err);
    received
}
