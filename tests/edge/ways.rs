//! What lies between an edge and its core: proxies, a slow link, and one that drops everything.

use std::{io::Write, net::TcpStream, time::Duration};

use harness::{
    free_address,
    rig::{LinkShape, Random, SlowLink},
};

use super::{middlebox::proxy, sites::*};
use crate::security::fixture::SecureBroker;

#[test]
fn an_http_proxy_is_used_with_its_login_and_one_that_intercepts_tls_is_named() {
    let port = free_address();
    let core = site(&format!("--edge-listen {port} --edge-advertise core.invalid:7443")).start();
    let (home, join, honest) = (tempfile::tempdir().unwrap(), format!("--join {}", invite(&core, "a")), proxy(port));
    let other = SecureBroker::start("");
    for (url, message) in [
        (format!("user:hunter2@{honest}"), "refuses the login (407)"),
        (format!("user:p%40ss@{}", proxy(other.address("SASL_SSL"))), "intercepts TLS"),
    ] {
        let edge = site(&format!("{join} --join-proxy http://{url}")).data(home.path()).start();
        produce(&edge, "t", "x");
        await_one_message(&edge, message);
        assert!(!edge.printed().contains("hunter2"));
    }
    let options = site("").environment("no_proxy", "other.example").environment("https_proxy", "");
    let _edge = options.environment("HTTPS_PROXY", format!("http://user:p%40ss@{honest}")).data(home.path()).start();
    await_values(&core, "a.t", "x x");
}

#[test]
fn connections_that_send_nothing_or_nonsense_keep_no_edge_out() {
    let port = free_address();
    let core = site(&format!("--edge-listen {port}")).start();
    let mut idle: Vec<TcpStream> = (0..600).map(|_| TcpStream::connect(port).unwrap()).collect();
    idle.iter_mut().rev().take(20).for_each(|stream| stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap());
    join(&core, "a", "");
    assert!(!core.printed().contains("WARN"), "{}", core.printed());
}

#[test]
fn a_link_of_50_kbit_that_is_full_in_both_directions_stays_up_and_a_dead_one_is_replaced() {
    let link = SlowLink::start();
    let (options, port) = core_behind(link.address());
    link.set_target(port);
    let core = options.start();
    let edge = join(&core, "a", "--set tidemark.join.timeout.ms=8000");
    let exchange = |new: &str, all: &str| {
        produce(&edge, "up", new);
        produce(&core, "to.a.down", new);
        await_values(&core, "a.up", all);
        await_values(&edge, "down", all);
    };
    exchange("1", "1");
    link.set_shape(LinkShape { bits_per_second: 50e3, round_trip: Duration::from_millis(600) });
    // Each record takes longer than the timeout.
    let (random, before) = (Random::seeded(1), link.carried_bytes());
    let large: String = (0..80_000).map(|_| char::from(b'a' + random.below(26) as u8)).collect();
    exchange(&large, &format!("1 {large}"));
    assert!(link.carried_bytes() - before < 200_000, "{} bytes", link.carried_bytes() - before);
    assert_eq!(edge.printed().matches("is connected to the core").count(), 1);

    link.set_shape(LinkShape::FAST);
    link.strand_connections();
    exchange("2", &format!("1 {large} 2"));
}
