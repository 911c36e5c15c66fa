//! The errors for a wrong address or broker id.

use std::{io::Read, net::TcpListener, thread};

use super::{broker, tidemark, without_broker};

#[test]
fn connecting_to_the_http_port_fails_at_once() {
    let broker = broker().http().start();
    let http = broker.http().unwrap().to_string();
    for command in [&["topic", "list"][..], &["cluster", "status"], &["consume", "t"]] {
        let printed = without_broker(&[command, &["--bootstrap", &http]].concat()).error();
        assert!(
            printed.contains("an HTTP server answers there") && printed.contains("name the Kafka port"),
            "{printed}"
        );
    }
}

#[test]
fn a_closed_connection_is_reported_before_the_retry() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        // This reads the request and closes, like a server of another protocol.
        listener.incoming().flatten().for_each(|mut stream| drop(stream.read(&mut [0; 64])));
    });
    let mut command = super::command(&["topic", "list", "--bootstrap", &address]);
    let mut child = command.spawn().unwrap();
    let mut reported = std::io::BufReader::new(child.stderr.take().unwrap());
    let mut line = String::new();
    std::io::BufRead::read_line(&mut reported, &mut line).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(line.contains(&address) && line.contains("trying again for up to 60 s"), "{line}");
}

#[test]
fn a_host_needs_no_port_and_a_url_is_no_host() {
    // The first address responds, so the second is parsed but never contacted.
    let broker = broker().start();
    without_broker(&["topic", "list", "--bootstrap", &format!("{},localhost", broker.kafka())]).success();
    let printed = without_broker(&["topic", "list", "--bootstrap", "http://localhost:8080"]).error();
    assert!(printed.contains("is a URL: write HOST:PORT"), "{printed}");
}

#[test]
fn a_broker_that_is_not_there_cannot_be_drained() {
    let broker = broker().start();
    let printed = tidemark(&broker, &["cluster", "drain", "9"]).error();
    assert!(printed.contains("the cluster has no broker 9") && printed.contains("it has 1"), "{printed}");
    let printed = tidemark(&broker, &["cluster", "drain", "1"]).success();
    assert_eq!(printed, "broker 1 holds nothing\n");
}
