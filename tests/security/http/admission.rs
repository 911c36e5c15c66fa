//! The HTTP port admits only callers whom a listener for Kafka clients would admit.

use super::{
    client::Https,
    setup::{PASSWORD, WRITE, embedded},
};
use crate::security::fixture::SecureBroker;

const SECURE: &str = "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0\nconnection.failed.authentication.delay.ms=0";
const READ: &str = "GET /v1/streams/payroll/records";

fn with_certificate(broker: &SecureBroker, name: &str) -> Https {
    broker.add_certificate(name);
    Https { keystore: Some(broker.workspace.path(&format!("certs/{name}/client.pem"))), ..embedded(broker) }
}

#[test]
fn acls_for_everybody_mean_everybody_who_has_logged_in() {
    let broker = SecureBroker::start(&format!("{SECURE}\nallow.everyone.if.no.acl.found=true"));
    for line in ["produce payroll secret", "produce t 1", "acl allow * read payroll"] {
        broker.run(line).success();
    }
    let anonymous = embedded(&broker);
    for line in [READ, "DELETE /v3/clusters/any/topics/t", "GET /v1/streams", "GET /topics", WRITE] {
        let refused = anonymous.expect(401, line, "");
        assert!(refused.header("www-authenticate").unwrap().starts_with("Basic "), "{line}");
    }
    for open in ["/", "/healthy", "/ready", "/metrics", "/v1/openapi.json"] {
        anonymous.expect(200, &format!("GET {open}"), "");
    }
    broker.add_user("alice", PASSWORD);
    anonymous.basic("alice", PASSWORD).expect(200, READ, "");
    with_certificate(&broker, "gateway").expect(200, READ, "");
}

#[test]
fn a_password_is_not_enough_where_a_certificate_is_required_too() {
    let both = format!("{SECURE}\nlistener.name.sasl_ssl.ssl.client.auth=required\nauthorizer.class.name=");
    for (own, status) in [("", 401), ("listener.name.http.sasl.enabled.mechanisms=PLAIN", 201)] {
        let broker = SecureBroker::start(&format!("{both}\n{own}"));
        broker.add_user("alice", PASSWORD);
        embedded(&broker).basic("alice", PASSWORD).expect(status, WRITE, "1");
        with_certificate(&broker, "gateway").basic("alice", PASSWORD).expect(201, WRITE, "1");
    }
}

#[test]
fn a_certificate_gets_the_principal_that_its_listener_gives_it() {
    let rules = "listener.name.ssl.ssl.principal.mapping.rules=RULE:^CN=(gate.*)$/$1/,DEFAULT";
    let broker = SecureBroker::start(&format!("{SECURE}\n{rules}"));
    for line in ["topic create t", "acl allow * write t", "acl deny gateway write t"] {
        broker.run(line).success();
    }
    with_certificate(&broker, "gateway").expect(403, WRITE, "1");
    with_certificate(&broker, "sensor").expect(201, WRITE, "1");
}

#[test]
fn a_setting_opens_the_port_to_anonymous_callers() {
    let broker = SecureBroker::start(&format!("{SECURE}\ntidemark.http.login.required=false"));
    broker.run("topic create t").success();
    embedded(&broker).expect(401, WRITE, "1");
    broker.run("acl allow ANONYMOUS write t").success();
    embedded(&broker).expect(201, WRITE, "1");
}
