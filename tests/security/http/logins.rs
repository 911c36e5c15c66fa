//! Basic, Bearer and client certificates, and requests without any of them.

use harness::{http::Http, wait::TIMEOUT};

use super::{
    client::Https,
    setup::{PASSWORD, WRITE, embedded, standalone, start, token},
};
use crate::{program, security::fixture::SecureBroker};

#[test]
fn passwords_and_tokens_name_the_principal_and_all_bad_ones_look_alike() {
    let broker = start();
    let (process, in_front) = standalone(&broker, "");
    let valid_token = token("alice", 600);
    for (https, log) in [(embedded(&broker), &broker.process), (in_front, &process)] {
        https.basic("alice", PASSWORD).expect(201, WRITE, "1");
        https.bearer(&valid_token).expect(201, WRITE, "1");
        https.basic("bob", PASSWORD).expect(403, WRITE, "1");
        https.bearer(&token("bob", 600)).expect(403, WRITE, "1");
        let rejected = https.basic("alice", "wrong-secret").expect(401, WRITE, "1");
        assert!(rejected.header("www-authenticate").unwrap().starts_with("Basic "));
        for bad in [
            https.basic("nobody", PASSWORD),
            https.basic("alice", ""),
            https.bearer(&token("alice", -3600)),
            https.bearer(&valid_token[..valid_token.len() - 4]),
            https.bearer("not a token"),
            https.header("Authorization", "Digest x"),
            https.basic("alice", PASSWORD).basic("bob", PASSWORD),
        ] {
            assert_eq!(bad.expect(401, WRITE, "1").body, rejected.body);
        }
        assert_eq!(https.bearer("x").expect(401, "GET /topics", "").json()["error_code"], 401);
        https.expect(200, "GET /ready", "");
        log.await_line(TIMEOUT, |line| {
            ["audit", "login", "alice", "127.0.0.1"].iter().all(|word| line.contains(word)).then_some(())
        })
        .unwrap();
        assert!([PASSWORD, "wrong-secret", &valid_token].iter().all(|secret| !log.printed().contains(secret)));
    }
    broker.workspace.run_with_input("user password alice", "another password").success();
    embedded(&broker).basic("alice", PASSWORD).expect(401, WRITE, "1");
}

#[test]
fn a_certificate_counts_unless_there_is_a_login_or_it_belongs_to_a_proxy() {
    let broker = start();
    broker.add_certificate("gateway");
    let gateway = Https { keystore: Some(broker.workspace.path("certs/gateway/client.pem")), ..embedded(&broker) };
    gateway.expect(403, WRITE, "1");
    broker.run("acl allow CN=gateway write t").success();
    gateway.expect(201, WRITE, "1");
    gateway.basic("bob", PASSWORD).expect(403, WRITE, "1");
    gateway.basic("bob", "wrong").expect(401, WRITE, "1");
    gateway.header("X-Forwarded-For", "192.0.2.1").expect(401, WRITE, "1");
    embedded(&broker).expect(401, WRITE, "1");
    broker.run("acl allow ANONYMOUS write t").success();
    embedded(&broker).expect(201, WRITE, "1");
}

#[test]
fn a_standalone_bridge_lends_its_own_identity_only_by_setting() {
    let broker = start();
    let (_strict, https) = standalone(&broker, "");
    https.expect(401, WRITE, "1");
    let (_lenient, https) = standalone(&broker, "--set tidemark.http.login.required=false");
    https.expect(201, WRITE, "1");
    https.basic("bob", PASSWORD).expect(403, WRITE, "1");
    broker
        .run("bridge --http 127.0.0.1:0 --client-config certs/admin/client.properties")
        .fails_with("tidemark.http.login.required");
}

#[test]
fn without_acls_http_requires_a_login_if_all_listeners_do() {
    let broker = SecureBroker::start("authorizer.class.name=\nlisteners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0");
    broker.add_user("alice", PASSWORD);
    embedded(&broker).expect(401, WRITE, "1");
    embedded(&broker).basic("alice", PASSWORD).expect(201, WRITE, "1");
}

#[test]
fn a_broker_without_security_ignores_credentials_that_were_meant_for_a_proxy() {
    let broker = program::broker().http().start();
    assert_eq!(Http::open(&broker).post("t", &[("Authorization", "Basic YTpi")], b"1").status, 201);
}
