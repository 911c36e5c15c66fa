//! Tests the dynamic broker settings, which apply without a restart.

use harness::{Broker, Connection, requests::alter_request};
use kafka_protocol::error::ResponseError;
use tidemark_record::BatchBuilder;

use super::{broker, requests};

const BROKER: i8 = 4;

/// Sets a dynamic broker setting, or deletes it.
fn set(connection: &mut Connection, key: &'static str, value: Option<&str>) {
    assert_eq!(refusal(connection, key, value), None, "{key}");
}

fn refusal(connection: &mut Connection, key: &'static str, value: Option<&str>) -> Option<String> {
    let response = connection.ask(&alter_request((BROKER, "1"), key, value), 1);
    let result = &response.responses[0];
    (result.error_code != 0).then(|| format!("{:?}", result.error_message))
}

#[test]
fn a_change_that_would_not_be_applied_is_refused() {
    let broker = broker().start();
    let mut connection = broker.connect();
    for (key, value, advice) in [
        ("listener.name.plaintext.ssl.truststore.location", "other.pem", "Replace the content of the file"),
        ("listener.name.plaintext.plain.sasl.jaas.config", "a.B required;", "restart the broker"),
        ("listener.name.plaintext.sasl.enabled.mechanisms", "PLAIN", "restart the broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:1", "restart the broker"),
        ("principal.builder.class", "com.example.Builder", "no Java classes"),
        ("Max.Connections", "5", "lower case"),
        ("tidemark.made.up", "5", "no such setting"),
    ] {
        let refused = refusal(&mut connection, key, Some(value));
        assert!(refused.as_ref().is_some_and(|text| text.contains(advice)), "{key}: {refused:?}");
    }
    set(&mut connection, "num.io.threads", Some("9"));
}

#[test]
fn the_default_batch_size_limit_is_applied() {
    let broker = broker().start();
    let mut connection = broker.connect();
    requests::create(&mut connection, "sized", 1, &[]);
    let produce = |connection: &mut Connection| {
        let mut builder = BatchBuilder::new();
        builder.append_plain(0, None, Some(&[b'x'; 5000]));
        requests::produce(connection, "sized", -1, builder.build().unwrap()).error_code
    };
    assert_eq!(produce(&mut connection), 0);
    set(&mut connection, "message.max.bytes", Some("4000"));
    assert_eq!(produce(&mut connection), ResponseError::MessageTooLarge.code());
    set(&mut connection, "message.max.bytes", None);
    assert_eq!(produce(&mut connection), 0);
}

fn is_let_in(broker: &Broker) -> bool {
    let request = harness::encode_request(&kafka_protocol::messages::ApiVersionsRequest::default(), 0, 1);
    matches!(broker.connect().exchange(&request), Ok(Some(_)))
}

#[test]
fn the_default_connection_limit_per_address_is_applied() {
    let broker = broker().start();
    let mut connection = broker.connect();
    set(&mut connection, "max.connections.per.ip", Some("1"));
    assert!(!is_let_in(&broker), "the address already has a connection");
    set(&mut connection, "max.connections.per.ip", None);
    assert!(is_let_in(&broker));
}

#[test]
fn connection_limit_overrides_are_applied() {
    let broker = broker().set("max.connections.per.ip", "1").set("max.connections.per.ip.overrides", "localhost:2");
    let broker = broker.start();
    let mut connection = broker.connect();
    assert!(is_let_in(&broker), "this machine may have two");
    set(&mut connection, "max.connections.per.ip.overrides", Some("10.0.0.1:5,127.0.0.1:1"));
    assert!(!is_let_in(&broker), "the address already has a connection");
    set(&mut connection, "max.connections.per.ip.overrides", Some("127.0.0.1:50"));
    assert!(is_let_in(&broker));
}

#[test]
fn the_connection_rate_limit_is_applied() {
    let broker = broker().start();
    let mut connection = broker.connect();
    set(&mut connection, "max.connection.creation.rate", Some("1"));
    let begin = std::time::Instant::now();
    // Ten seconds' worth of connections may arrive in one burst.
    assert!((0..12).all(|_| is_let_in(&broker)), "connections above the rate are delayed and not refused");
    assert!(begin.elapsed() > std::time::Duration::from_secs(1), "but waits");
}

#[test]
fn the_cleaner_backoff_is_applied() {
    let broker = broker().set("log.cleaner.backoff.ms", "3600000").start();
    let mut connection = broker.connect();
    let eager = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.bytes", "1048576")];
    requests::create(&mut connection, "compacted", 1, &eager);
    let now_ms = harness::now_ms();
    for _ in 0..30 {
        let mut builder = BatchBuilder::new();
        // Use current timestamps, because tombstones do not expire while the clock disagrees with the records.
        builder.append_plain(now_ms, Some(b"key"), Some(&[b'x'; 100_000]));
        assert_eq!(requests::produce(&mut connection, "compacted", -1, builder.build().unwrap()).error_code, 0);
    }
    set(&mut connection, "log.cleaner.backoff.ms", Some("50"));
    harness::eventually(
        "closed segments keep only the last record of each key",
        std::time::Duration::from_secs(60),
        || {
            let records = requests::fetch(&mut connection, "compacted", 0).records.unwrap_or_default();
            let (first, _) = requests::values(&records)[0];
            (first > 0).then_some(())
        },
    );
}
