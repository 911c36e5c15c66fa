//! Durable Streams across restarts and beside Kafka clients. `tests/compat/durable-streams` runs the protocol's own
//! conformance tests.

use harness::http::{Http, HttpResponse};
use serde_json::json;
use tidemark_client::{FetchLimits, Producer, ProducerConfig, ProducerRecord};

use super::{broker, with_topic};

const JSON: (&str, &str) = ("Content-Type", "application/json");

fn call(http: &mut Http, method: &str, stream: &str, headers: &[(&str, &str)], body: &str) -> HttpResponse {
    http.send(method, &format!("/v1/ds/{stream}"), headers, body.as_bytes());
    http.receive()
}

fn produce(http: &mut Http, id: &str, (epoch, sequence): (u32, u32), body: &str) -> u16 {
    let (epoch, sequence) = (epoch.to_string(), sequence.to_string());
    let headers = [JSON, ("Producer-Id", id), ("Producer-Epoch", &epoch), ("Producer-Seq", &sequence)];
    call(http, "POST", "s", &headers, body).status
}

#[test]
fn producers_and_the_closed_state_survive_a_kill() {
    let mut broker = broker().start();
    let mut http = Http::open(&broker);
    assert_eq!(call(&mut http, "PUT", "s", &[JSON], "").status, 201);
    assert_eq!(produce(&mut http, "early", (3, 0), "1"), 200);
    // These writes push the first producer's request out of the part of the log that a bridge replays.
    for sequence in 0..20 {
        assert_eq!(produce(&mut http, "busy", (0, sequence), &json!(vec![0; 50]).to_string()), 200);
    }
    broker.kill();
    let mut broker = broker.restart();
    let mut http = Http::open(&broker);
    assert_eq!(produce(&mut http, "early", (3, 0), "1"), 204);
    assert_eq!(produce(&mut http, "early", (2, 1), "1"), 403);
    assert_eq!(produce(&mut http, "busy", (0, 21), "1"), 409);
    assert_eq!(call(&mut http, "POST", "s", &[JSON, ("Stream-Closed", "true")], "2").status, 204);
    broker.kill();
    let broker = broker.restart();
    let mut http = Http::open(&broker);
    assert_eq!(produce(&mut http, "busy", (0, 20), "1"), 409);
    let all = http.get("/v1/ds/s");
    assert_eq!((all.json().as_array().unwrap().len(), all.header("stream-closed")), (1002, Some("true")));
}

#[tokio::test]
async fn kafka_clients_read_and_write_the_same_messages() {
    let broker = broker().start();
    let (mut http, client) = (Http::open(&broker), broker.client().await);
    let created = call(&mut http, "PUT", "s", &[JSON], r#"[{"price":21.50}, [2]]"#);
    let records = client.fetch_once("ds.s", 0, 0, &FetchLimits::default()).await.unwrap().into_records().unwrap();
    let values: Vec<_> = records.into_iter().filter_map(|record| record.value).collect();
    assert_eq!(values, [r#"{"price":21.50}"#, "[2]"]);

    let tail = created.header("stream-next-offset").unwrap();
    http.send("GET", &format!("/v1/ds/s?offset={tail}&live=long-poll"), &[], b"");
    let producer = Producer::new(client, ProducerConfig::default());
    producer.send(ProducerRecord::new("ds.s").value("no JSON]")).await.unwrap();
    assert_eq!(http.receive().json(), json!(["no JSON]"]));
}

#[tokio::test]
async fn a_deleted_source_lasts_as_long_as_its_fork_and_other_topics_are_out_of_reach() {
    let (broker, mut http) = with_topic(1).await;
    assert_eq!(call(&mut http, "PUT", "s", &[JSON], "[1,2]").status, 201);
    assert_eq!(call(&mut http, "PUT", "fork", &[("Stream-Forked-From", "/v1/ds/s")], "3").status, 201);
    assert_eq!(call(&mut http, "POST", "s", &[JSON], "4").status, 204);
    assert_eq!(call(&mut http, "DELETE", "s", &[], "").status, 204);
    assert_eq!(http.get("/v1/ds/s").status, 410);
    assert_eq!(http.get("/v1/ds/fork").json(), json!([1, 2, 3]));
    assert_eq!(call(&mut http, "DELETE", "fork", &[], "").status, 204);
    assert_eq!(call(&mut http, "DELETE", "t", &[], "").status, 404);
    let topics = broker.client().await.admin().list_topics().await.unwrap();
    let names: Vec<_> = topics.into_iter().filter(|topic| !topic.internal).map(|topic| topic.name).collect();
    assert_eq!(names, ["t"]);
}

#[test]
fn a_message_is_neither_a_page_nor_an_event_of_its_own() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    let headers = [("Content-Type", "text/html"), ("Stream-Closed", "true")];
    assert_eq!(call(&mut http, "PUT", "s", &headers, " <b>\r\revent: control").status, 201);
    assert!(http.get("/v1/ds/s").header("content-security-policy").unwrap().starts_with("sandbox"));
    assert_eq!(http.get("/v1/ds/s?offset=-1&live=sse").status, 200);
    let events = String::from_utf8(http.receive_chunks()).unwrap();
    assert!(events.starts_with("event: data\ndata:  <b>\ndata:\ndata:event: control\n\nevent: control\n"), "{events}");
}
