//! Requests as shells, devices and libraries really send them.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    time::SystemTime,
};

use harness::{Broker, http::Http, wait::TIMEOUT};

use super::broker;

/// Sends bytes, closes the sending side at once, as `nc -N` does, and reads to the end.
fn send_and_close(broker: &Broker, request: &str) -> String {
    let mut stream = TcpStream::connect(broker.http().unwrap()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_client_that_closes_its_sending_side_is_answered() {
    let broker = broker().start();
    let post = "POST /v1/streams/t/records HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello";
    for at in 0..20 {
        let response = send_and_close(&broker, post);
        assert!(
            response.starts_with("HTTP/1.1 201 ") && response.contains(&format!("\"offset\":{at},")),
            "{response:?}"
        );
    }
    // This sends two pipelined requests with a newline after the body. The response exceeds the socket buffers.
    let twice = send_and_close(&broker, &format!("{post}\n{post}\r\n"));
    assert_eq!(twice.matches("HTTP/1.1 201 ").count(), 2, "{twice:?}");
    assert_eq!(twice.matches("HTTP/1.1 ").count(), 2, "{twice:?}");
    let mut http = Http::open(&broker);
    for _ in 0..4 {
        assert_eq!(http.post("large", &[], &vec![b'x'; 1_000_000]).status, 201);
    }
    let get = "GET /v1/streams/large/partitions/0/records?max_bytes=4194304 HTTP/1.1\r\nHost: x\r\n\r\n";
    let all = send_and_close(&broker, get);
    assert!(all.starts_with("HTTP/1.1 200 ") && all.ends_with("\"up_to_date\":true}\n"), "{} bytes", all.len());
    // A truncated request is rejected and stores nothing.
    let short = send_and_close(&broker, &post.replace("hello", "hell"));
    assert!(short.starts_with("HTTP/1.1 400 "), "{short:?}");
    let headless = send_and_close(&broker, "GET /healthy HTTP/1.1\r\nHost: x\r\n");
    assert!(headless.starts_with("HTTP/1.1 400 ") && headless.contains("empty line"), "{headless:?}");
    assert_eq!(http.get("/v1/streams/t/partitions/0").json()["latest"], 22);
}

#[test]
fn a_reader_that_may_be_gone_is_not_waited_for_long() {
    let broker = broker().start();
    assert_eq!(Http::open(&broker).post("t", &[], b"x").status, 201);
    let get = "GET /v1/streams/t/partitions/0/records?offset=1&max_wait=60000 HTTP/1.1\r\nHost: x\r\n\r\n";
    let response = send_and_close(&broker, get);
    assert!(response.starts_with("HTTP/1.1 204 ") && response.contains("Next-Offset: 1\r\n"), "{response:?}");
}

#[test]
fn a_body_without_a_length_is_refused() {
    let broker = broker().start();
    for host in ["1.1\r\nHost: x", "1.0"] {
        let response = send_and_close(&broker, &format!("POST /v1/streams/t/records HTTP/{host}\r\n\r\nhello"));
        assert!(response.contains(" 411 ") && response.contains("content-length"), "{response:?}");
    }
    let mut http = Http::open(&broker);
    assert_eq!(http.get("/v1/streams").json()["streams"].as_array().unwrap().len(), 0);
    // An empty record needs a length. A tombstone does not, because `curl -X POST` sends none.
    assert_eq!(http.post("t", &[], b"").status, 201);
    let tombstone = "POST /v1/streams/t/records HTTP/1.1\r\nHost: x\r\nRecord-Key: k\r\nRecord-Tombstone: true\r\n\r\n";
    let response = send_and_close(&broker, tombstone);
    assert!(response.starts_with("HTTP/1.1 201 "), "{response:?}");
}

#[test]
fn a_kept_connection_says_how_long_it_stays() {
    let usual = broker().start();
    let mut http = Http::open(&usual);
    let response = http.get("/healthy");
    assert_eq!(
        (response.header("keep-alive"), response.header("connection")),
        (Some("timeout=75"), Some("keep-alive"))
    );
    let last = http.get_with("/healthy", &[("Connection", "close")]);
    assert_eq!((last.header("keep-alive"), last.header("connection")), (None, Some("close")));
    let short = broker().set("tidemark.http.idle.timeout.ms", "1000").start();
    let mut stream = TcpStream::connect(short.http().unwrap()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(b"GET /healthy HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut all = String::new();
    stream.read_to_string(&mut all).unwrap();
    assert!(all.contains("Keep-Alive: timeout=1\r\n"), "{all:?}");
}

#[test]
fn usual_names_of_charsets_and_codings_are_understood() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    let text = "{\"t\":\"21 °C\"}";
    for charset in ["utf8", "UTF8", "\"utf-8\"", "utf_8", "UTF-8"] {
        let headers = [("Content-Type", format!("application/json; charset={charset}"))];
        let headers = headers.each_ref().map(|(name, value)| (*name, value.as_str()));
        let response = http.post("t", &headers, text.as_bytes());
        assert_eq!(response.status, 201, "{charset}: {response:?}");
    }
    // ASCII is the same in all of these
    for charset in ["us-ascii", "ISO-8859-1", "latin1", "windows-1252"] {
        let content_type = format!("application/json;charset={charset}");
        let headers = [("Content-Type", content_type.as_str())];
        assert_eq!(http.post("t", &headers, b"{\"t\":21}").status, 201, "{charset}");
        assert_eq!(
            http.post("t", &headers, "{\"t\":\"°\"}".as_bytes()).problem(),
            "unsupported-media-type",
            "{charset}"
        );
    }
    let gzip = tidemark_client::Compression::Gzip.compress(text.as_bytes(), None).unwrap();
    for (coding, body) in [
        ("x-gzip", gzip.as_ref()),
        ("identity, gzip", gzip.as_ref()),
        ("utf-8", text.as_bytes()),
        ("none", text.as_bytes()),
    ] {
        let position = http.post("coded", &[("Content-Encoding", coding)], body);
        assert_eq!(position.status, 201, "{coding}: {position:?}");
        let location = position.header("location").unwrap().to_owned();
        let raw = http.get_with(&location, &[("Accept", "application/octet-stream")]);
        assert_eq!(String::from_utf8(raw.body).unwrap(), text, "{coding}");
    }
}

#[test]
fn json_as_windows_saves_it_is_understood_or_named() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    let json = [("Content-Type", "application/json")];
    assert_eq!(http.post("t", &json, "\u{feff}{\"t\":21.50}".as_bytes()).status, 201);
    let stored = http.get_with("/v1/streams/t/partitions/0/records", &[("Accept", "application/octet-stream")]);
    assert_eq!(stored.body, b"{\"t\":21.50}");
    let utf16: Vec<u8> = "\u{feff}{\"t\":21}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (body, word) in
        [(utf16.as_slice(), "UTF-16"), (&utf16[2..], "UTF-16"), (b"", "empty"), (b"{]", "not valid JSON")]
    {
        let response = http.post("t", &json, body);
        assert_eq!(response.problem(), "invalid-body");
        assert!(response.json()["detail"].as_str().unwrap().contains(word), "{word}: {response:?}");
    }
}

#[test]
fn a_time_in_seconds_is_not_stored_as_1970() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let (seconds, ms) = (now.as_secs().to_string(), now.as_millis().to_string());
    let refused = http.post("t", &[("Record-Timestamp", &seconds)], b"x");
    assert_eq!(refused.problem(), "invalid-header");
    assert!(refused.json()["detail"].as_str().unwrap().contains("milliseconds"), "{refused:?}");
    assert_eq!(http.post("t", &[("Record-Timestamp", "5000")], b"old").status, 201);
    assert_eq!(http.post("t", &[("Record-Timestamp", &ms)], b"new").status, 201);
    let since = http.get(&format!("/v1/streams/t/partitions/0/records?timestamp={seconds}")).json();
    assert_eq!((since["records"].as_array().unwrap().len(), &since["records"][0]["value"]), (1, &"new".into()));
    let place = http.get(&format!("/v1/streams/t/partitions/0?timestamp={seconds}")).json();
    assert_eq!(place["at"]["offset"], 1);
    // A timestamp that really is from 1970 is returned in a form that can be written again.
    assert_eq!(http.post("t", &[("Record-Timestamp", "1970-01-20T00:00:00Z")], b"x").status, 201);
    let raw = http.get_with("/v1/streams/t/partitions/0/records?offset=2", &[("Accept", "application/octet-stream")]);
    let timestamp = raw.header("record-timestamp").unwrap().to_owned();
    assert_eq!(http.post("t", &[("Record-Timestamp", &timestamp)], b"x").json()["timestamp"], 1_641_600_000);
}

#[test]
fn keys_may_be_written_as_they_are_read() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    assert_eq!(http.post("t", &[("Record-Key", "Dächer")], b"x").status, 201);
    assert_eq!(http.get("/v1/streams/t/partitions/0/records").json()["records"][0]["key"], "Dächer");
}

#[test]
fn the_limits_of_bodies_can_be_set() {
    let small =
        broker().set("tidemark.http.body.bytes.max", "1000").set("tidemark.http.body.timeout.ms", "300").start();
    let mut http = Http::open(&small);
    assert_eq!(http.post("t", &[], &[b'x'; 1000]).status, 201);
    let refused = http.post("t", &[], &[b'x'; 1001]);
    assert_eq!((refused.problem().as_str(), refused.json()["bytes_max"].as_i64()), ("too-large", Some(1000)));
    assert!(refused.json()["detail"].as_str().unwrap().contains("tidemark.http.body.bytes.max"), "{refused:?}");
    let mut http = Http::open(&small);
    http.send_part("/v1/streams/t/records", 5, b"abc");
    let refused = http.receive();
    assert_eq!(refused.problem(), "slow-request");
    assert!(refused.json()["detail"].as_str().unwrap().contains("tidemark.http.body.timeout.ms"), "{refused:?}");

    let large = broker().set("tidemark.http.body.bytes.max", "30000000").set("message.max.bytes", "40000000").start();
    let mut http = Http::open(&large);
    let value = vec![b'x'; 25_000_000];
    assert_eq!(http.post("t", &[], &value).status, 201);
    let raw = http.get_with("/v1/streams/t/partitions/0/records", &[("Accept", "application/octet-stream")]);
    assert!(raw.body == value, "{} bytes", raw.body.len());
    for (key, value) in [
        ("tidemark.http.body.bytes.max", "0"),
        ("tidemark.http.body.bytes.max", "1 MiB"),
        ("tidemark.http.body.bytes.max", "9000000000"),
        ("tidemark.http.idle.timeout.ms", "soon"),
        ("tidemark.http.allowed.origins", "app.example"),
        ("tidemark.http.trusted.proxies", "proxy"),
    ] {
        let output = broker().set(key, value).try_start().err().unwrap_or_else(|| panic!("{key}={value} is taken"));
        assert!(output.contains(key) && output.contains(value), "{key}={value}: {output}");
    }
}

#[test]
fn a_response_before_the_end_of_its_request_says_that_the_connection_closes() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    for (sent, connection) in [("hi", "keep-alive"), ("h", "close")] {
        http.send_part("/v1/unknown", 2, sent.as_bytes());
        let response = http.receive();
        assert_eq!((response.status, response.header("connection")), (404, Some(connection)));
    }
    for (path, connection) in [("streams/t/records", "keep-alive"), ("unknown", "close")] {
        let chunked = "Host: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n1\r\nx\r\n0\r\n\r\n";
        let response = send_and_close(&broker, &format!("POST /v1/{path} HTTP/1.1\r\n{chunked}"));
        assert!(response.contains(&format!("Connection: {connection}\r\n")), "{response}");
    }
}
