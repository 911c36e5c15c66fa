//! TLS listeners: certificates of clients, principals, reloads, and peers that do not complete a handshake.

use std::time::{Duration, UNIX_EPOCH};

use harness::{
    eventually,
    http::Http,
    requests::{fetch_request, from, metadata_request, produce_request},
    transactions::batch,
    until,
    wait::TIMEOUT,
};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use rcgen::{DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, date_time_ymd};
use rustls::version::{TLS12, TLS13};

use super::{
    authority::{Authority, self_signed, split},
    client::Client,
    server::{AUTHORIZER, Directory},
};

const SSL: &str = "listeners=SSL://127.0.0.1:0";

#[test]
fn each_listener_advertises_its_own_address() {
    let dir = Directory::new();
    let server = dir.start(&[
        "listeners=inside://127.0.0.1:0, OUTSIDE://127.0.0.1:0",
        "listener.security.protocol.map=INSIDE:PLAINTEXT,outside:ssl",
        "advertised.listeners=OUTSIDE://edge.example:19094",
        "ssl.enabled.protocols=TLSv1.3",
    ]);
    let advertised =
        |mut client: Client| client.metadata().map(|all| format!("{}:{}", all.brokers[0].host, all.brokers[0].port));
    assert_eq!(advertised(server.connect("INSIDE")), Some(server.address("INSIDE").to_string()));
    let outside = |version| Client::tls_with(server.address("OUTSIDE"), "localhost", &dir.authority, None, version);
    assert_eq!(advertised(outside(&TLS13)).unwrap(), "edge.example:19094");
    assert_eq!(advertised(outside(&TLS12)), None);
}

#[test]
fn pipelined_batches_of_all_sizes_are_fetched_unchanged() {
    let dir = Directory::new();
    let server = dir.start(&[SSL]);
    let (mut client, topic) = (Client::tls(server.address("SSL"), &dir.authority, None), TopicName("t".into()));
    let create = metadata_request(&topic).with_allow_auto_topic_creation(true);
    eventually("the topic exists", TIMEOUT, || (client.call(&create, 12)?.topics[0].error_code == 0).then_some(()));
    let sizes = [1, 1600, 1700, 6500, 6600, 3].into_iter().chain([100_000; 8]);
    let batches: Vec<_> = sizes.map(|size| batch(-1, -1, -1, &"0123456789".repeat(size)).build().unwrap()).collect();
    for batch in &batches {
        client.send(&produce_request("t", 0, batch.clone()).with_timeout_ms(60_000), 9);
    }
    for _ in &batches {
        assert_eq!(client.receive::<ProduceRequest>(9).unwrap().responses[0].partition_responses[0].error_code, 0);
    }
    let fetch = fetch_request("t", vec![from(0).with_partition_max_bytes(i32::MAX)]);
    let mut records = client.call(&fetch, 11).unwrap().responses[0].partitions[0].records.clone().unwrap();
    for batch in &batches {
        // The broker sets the offset and the leader epoch in the first 16 bytes.
        assert!(records.split_to(batch.len())[16..] == batch[16..]);
    }
}

#[test]
fn invalid_client_certificates_are_rejected_even_if_none_is_required() {
    let dir = Directory::new();
    let authority = &dir.authority;
    let invalid = [
        ("expired", authority.issue_with("alice", |params| params.not_after = date_time_ymd(2001, 1, 1))),
        ("future", authority.issue_with("alice", |params| params.not_before = date_time_ymd(3001, 1, 1))),
        ("self-signed", self_signed("alice")),
        ("foreign", Authority::new("other").issue("alice")),
        ("forged issuer", Authority::new("clients").issue("alice")),
        (
            "server only",
            authority
                .issue_with("alice", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
        ),
    ];
    for mode in ["required", "requested"] {
        let server = dir.start(&[SSL, &format!("ssl.client.auth={mode}")]);
        for version in [&TLS12, &TLS13] {
            let is_served = |keystore: Option<&str>| {
                Client::tls_with(server.address("SSL"), "localhost", authority, keystore, version).metadata().is_some()
            };
            for (defect, keystore) in &invalid {
                assert!(!is_served(Some(keystore)), "{mode}: {defect}");
            }
            assert!(is_served(Some(&authority.issue("alice"))));
            assert_eq!(is_served(None), mode == "requested");
        }
        server.await_log(&["login failed", "127.0.0.1", "expired"]);
    }
}

#[test]
fn the_principal_is_the_subject_or_the_result_of_a_mapping_rule() {
    let dir = Directory::new();
    let server = dir.start(&[
        "listeners=SSL://127.0.0.1:0,MAPPED://127.0.0.1:0",
        "listener.security.protocol.map=MAPPED:SSL",
        "listener.name.mapped.ssl.principal.mapping.rules=RULE:CN=([^,]*)/$1/L",
        "ssl.client.auth=requested",
        AUTHORIZER,
        r"super.users=User:bob;User:1.2.840.113549.1.9.1=#1603614062,CN=Jürgen,O=Acme\\, Inc.,C=DE",
    ]);
    let long_name = dir.authority.issue_with("unused", |params| {
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CountryName, "DE");
        params.distinguished_name.push(DnType::OrganizationName, "Acme, Inc.");
        params.distinguished_name.push(DnType::CommonName, "Jürgen");
        let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
        params.distinguished_name.push(email, DnValue::Ia5String("a@b".try_into().unwrap()));
    });
    let connect = |listener, keystore: Option<&str>| Client::tls(server.address(listener), &dir.authority, keystore);
    assert!(connect("SSL", Some(&long_name)).is_super_user(), "{}", server.process.printed());
    assert!(!connect("SSL", Some(&dir.authority.issue("bob"))).is_super_user());
    assert!(!connect("SSL", None).is_super_user());
    assert!(connect("MAPPED", Some(&dir.authority.issue("BOB"))).is_super_user());
    assert!(connect("MAPPED", Some(&long_name)).metadata().is_none());
    server.await_log(&["login failed", "no rule"]);
}

#[test]
fn plain_text_gets_no_alert_and_slow_handshakes_time_out() {
    let dir = Directory::new();
    let server =
        dir.start(&["listeners=SSL://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "tidemark.login.timeout.ms=500"]);
    for listener in ["SSL", "SASL_PLAINTEXT"] {
        for bytes in [&b""[..], b"\x16\x03\x01\x02\x00\x01", b"\0\0\0\x20\0\x12", b"GET / HTTP/1.1\r\n\r\n"] {
            let mut client = server.connect(listener);
            client.write(bytes);
            assert!(client.is_closed(), "{listener}: {bytes:?}");
        }
    }
    server.await_log(&["tidemark.login.timeout.ms"]);
    server.await_log(&["login failed", "plain text"]);
}

#[test]
fn a_certificate_is_verified_again_after_the_session_limit() {
    let dir = Directory::new();
    let server = dir.start(&[SSL, "ssl.client.auth=required", "connections.max.reauth.ms=1"]);
    let mut client = Client::tls(server.address("SSL"), &dir.authority, Some(&dir.authority.issue("alice")));
    assert!((0..100).all(|_| client.metadata().is_some()), "a valid certificate keeps its connection");
    dir.write("ca.pem", Authority::new("next").pem);
    until("the connection closes", || client.metadata().is_none());
    server.await_log(&["login failed", "User:CN=alice"]);
}

#[test]
fn an_unusable_file_fails_the_check_until_it_is_corrected() {
    let dir = Directory::new();
    let server = dir.start(&["listeners=SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0"]);
    let address = server.address("PLAINTEXT").to_string();
    let is_reported = || {
        let mut check = std::process::Command::new(crate::program::BINARY);
        let output = check.args(["cluster", "status", "--check", "-b", &address]).output().unwrap();
        !output.status.success()
            && String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains("is unusable")
    };
    assert!(!is_reported());
    dir.write("server.pem", "half a keystore");
    until("the check names the problem", is_reported);
    dir.write("server.pem", dir.authority.issue("localhost"));
    until("the problem has ended", || !is_reported());
}

#[test]
fn changed_files_are_reloaded_without_a_failed_request() {
    let (dir, next) = (Directory::new(), Authority::new("next"));
    let server = dir.start(&[SSL, "ssl.client.auth=required", "tidemark.http.listener=http://127.0.0.1:0"]);
    let connect =
        |trusted, issuer: &Authority| Client::tls(server.address("SSL"), trusted, Some(&issuer.issue("alice")));
    let mut established = connect(&dir.authority, &dir.authority);
    assert!(established.metadata().is_some());

    let mismatched = [split(&next.issue("localhost")).0, split(&next.issue("localhost")).1].concat();
    let expired = next.issue_with("localhost", |params| params.not_after = date_time_ymd(2001, 1, 1));
    for (keystore, reason) in [(mismatched, "does not belong"), (expired, "has expired")] {
        dir.write("server.pem", keystore);
        server.await_log(&["cannot reload", reason]);
        assert!(connect(&dir.authority, &dir.authority).metadata().is_some());
    }

    let end = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(5 * 86_400 + 3600);
    dir.write("server.pem", dir.authority.issue_with("localhost", |params| params.not_after = end));
    until("the new certificate is in use", || {
        assert!(connect(&dir.authority, &dir.authority).metadata().is_some());
        server.process.printed().contains("expires soon")
    });
    let metrics = String::from_utf8(Http::connect(server.address("http")).get("/metrics").body).unwrap();
    assert!(metrics.contains("tidemark_certificate_expiry_days{listener=\"SSL\"} 5\n"), "{metrics}");

    let ending =
        dir.authority.intermediate("ending", |params| params.not_after = end - Duration::from_secs(2 * 86_400));
    dir.write("server.pem", ending.issue("localhost") + &ending.pem);
    server.await_log(&["the CA of the certificate expires soon"]);
    let metrics = String::from_utf8(Http::connect(server.address("http")).get("/metrics").body).unwrap();
    assert!(metrics.contains("tidemark_certificate_expiry_days{listener=\"SSL\"} 3\n"), "{metrics}");

    dir.write("server.pem", next.issue("localhost"));
    dir.write("ca.pem", &next.pem);
    eventually("the next authority is in use", TIMEOUT, || connect(&next, &next).metadata());
    assert!(connect(&next, &dir.authority).metadata().is_none());
    assert!(established.metadata().is_some());
}
