//! URLs and requests as gateways and devices write them.

use harness::{Broker, http::Http, http_retries::Upload};
use serde_json::{Value, json};
use tidemark_client::admin::ConfigResource;

use super::{
    broker,
    bulk::{NDJSON, statuses, upload, values},
    stored,
};

const SECRET: &str = "0123456789abcdef-secret";

fn send(broker: &Broker, method: &str, target: &str, headers: &[(&str, &str)]) -> harness::http::HttpResponse {
    let mut http = Http::open(broker);
    http.send(method, &format!("/v1/streams/t/{target}"), headers, b"1");
    http.receive()
}

/// Returns the key, the value and the headers of the last record.
fn last_record(broker: &Broker) -> (Value, Value, Value) {
    let mut record = Http::open(broker).get("/v1/streams/t/records?tail=1").json()["records"][0].take();
    let headers = record["headers"].as_array().unwrap().iter();
    let headers =
        headers.map(|header| (header["name"].as_str().unwrap().to_owned(), header["value"].clone())).collect();
    (record["key"].take(), record["value"].take(), Value::Object(headers))
}

#[test]
fn the_url_carries_the_key_and_the_listed_headers() {
    let broker = broker().set("tidemark.http.query.headers", "site, event").start();
    for (method, target, key, headers) in [
        ("POST", "records?event=up", None, json!({"event": "up"})),
        ("PUT", "records/?key=a%2Fb&site=K%C3%B6ln&event=join", Some("a/b"), json!({"event": "join", "site": "Köln"})),
        ("POST", "keys/eui-70b3%3A1/", Some("eui-70b3:1"), json!({})),
        ("PUT", "keys/roof?event=up", Some("roof"), json!({"event": "up"})),
    ] {
        assert_eq!(send(&broker, method, target, &[]).status, 201, "{target}");
        assert_eq!(last_record(&broker), (json!(key), json!("1"), headers), "{target}");
    }
    for (method, target) in [("POST", "records%3Abulk?key=k&event=up"), ("PUT", "records%3abulk/?key=k&event=up")] {
        assert_eq!(send(&broker, method, target, &[NDJSON]).status, 200, "{target}");
        assert_eq!(
            last_record(&broker),
            (json!("k"), json!(1), json!({"content-type": "application/json", "event": "up"}))
        );
    }
    let misspelt = send(&broker, "POST", "records?partiton=0", &[]).json();
    assert!(misspelt["status"] == 400 && misspelt["detail"].as_str().unwrap().contains("query.headers"), "{misspelt}");
    assert_eq!(send(&broker, "POST", "records?key=a", &[("Record-Key", "b")]).status, 400);
    assert_eq!((send(&broker, "POST", "records/bulk", &[]).status, stored(&broker)), (404, 6));
}

#[test]
fn header_names_are_capitalised() {
    let broker = broker().start();
    let names: Vec<_> = send(&broker, "POST", "records", &[]).headers.into_iter().map(|(name, _)| name).collect();
    assert!(names.contains(&"Content-Length".to_owned()), "{names:?}");
}

#[test]
fn lines_may_end_with_a_carriage_return_and_keep_their_character_set() {
    let broker = broker().start();
    assert_eq!(statuses(&upload(&broker, &[NDJSON], "1\r2\r")), [201; 2]);
    assert_eq!(statuses(&upload(&broker, &[("Content-Type", "text/plain")], "time,t\r1,20")), [201; 2]);
    assert_eq!(values(&broker), ["1", "2", "time,t", "1,20"]);
    assert_eq!(
        statuses(&upload(&broker, &[("Content-Type", "Text/Plain;Charset=\"ISO-8859-1\"")], b"21\xb0C\r")),
        [201]
    );
    assert_eq!(last_record(&broker).2, json!({"content-type": "text/plain; charset=ISO-8859-1"}));
    assert_eq!(upload(&broker, &[("Content-Type", "text/plain; charset=UTF-16LE")], b"\xac\x20\n\0").status, 415);
}

#[test]
fn quoted_cloud_event_headers_lose_their_quotes() {
    let broker = broker().start();
    let event =
        |id| [("ce-specversion", "\"1.0\""), ("ce-source", "/a"), ("ce-type", r#""a \"b\" %25""#), ("ce-id", id)];
    assert_eq!(send(&broker, "POST", "records", &event("\"17\"")).status, 201);
    assert_eq!(
        last_record(&broker).2,
        json!({"ce_specversion": "1.0", "ce_source": "/a", "ce_type": "a \"b\" %", "ce_id": "17"})
    );
    assert_eq!(send(&broker, "POST", "records", &event("17")).status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn get_writes_only_with_the_secret_of_the_topic_and_never_shows_it() {
    let path = format!("/v1/streams/t/report/{SECRET}");
    assert_eq!(Http::open(&broker().start()).get(&path).status, 404);
    let options = broker().set("tidemark.http.report.secrets", &format!("u:another-secret-of-u, t:{SECRET}"));
    let broker = options.set("tidemark.http.trusted.proxies", "127.0.0.1").argument("--log=trace").start();
    let (mut http, mut shown) = (Http::open(&broker), String::new());
    let mut get = |target: &str, status| {
        let response = http.get_with(target, &[("X-Forwarded-Path", &format!("/other{path}"))]);
        assert_eq!((response.status, response.header("cache-control")), (status, Some("no-store")), "{target}");
        shown += &format!("{:?} {}", response.headers, String::from_utf8_lossy(&response.body));
    };
    get(&format!("{path}?hum=45&temp=21.50&key=roof"), 200);
    let json = json!({"content-type": "application/json"});
    assert_eq!(last_record(&broker), (json!("roof"), json!({"hum": "45", "temp": "21.50"}), json.clone()));
    get(&format!("{path}/hall/?key=1"), 200);
    assert_eq!(last_record(&broker), (json!("hall"), json!({"key": "1"}), json));
    get(&format!("{path}?token={SECRET}"), 400);
    get(&format!("{path}/{SECRET}"), 400);
    get(&format!("{path}0?t=1"), 403);
    get(&format!("/v1/streams/u/report/{SECRET}"), 403);
    get(&format!("/v1/streams/{SECRET}/report/t"), 403);
    get(&format!("{path}/a/b"), 404);
    for method in ["HEAD", "POST"] {
        let request = Upload::begin(broker.http().unwrap(), &format!("{method} {path}?t=1"), &[], 0).unwrap();
        assert_eq!(request.await_response().unwrap(), 405);
    }
    assert_eq!(stored(&broker), 2);
    let settings =
        format!("{:?}", broker.client().await.admin().describe_configs(&[ConfigResource::Broker(Some(1))]).await);
    assert!(settings.contains("report.secrets") && broker.printed().contains("refused a write with GET"), "{settings}");
    for text in [shown, settings, broker.printed(), broker.metrics()] {
        assert!(!text.contains(SECRET), "{text}");
    }
    for secrets in [SECRET, "t:short-secret", &format!("t:{SECRET}/"), &format!("{SECRET}!:t")] {
        let output = super::broker().set("tidemark.http.report.secrets", secrets).try_start().err().unwrap();
        assert!(output.contains("entry 1") && !output.contains("-secret"), "{output}");
    }
}
