//! ACLs and credentials over time and across brokers, their settings, and the audit log.

use std::net::{Ipv4Addr, SocketAddr};

use harness::{
    BrokerOptions, Connection, connection::decode_response, encode_request, eventually, frame, rig::Fleet, until,
    wait::TIMEOUT,
};
use kafka_protocol::messages::*;
use tidemark_client::wire::scram::Mechanism;

use super::{
    api_cases::{
        admin::new_topic,
        case::*,
        scenario::{SETTINGS, allow, any_acl, create_acls},
    },
    permissions::prepared_broker,
    quotas::{assert_muted, fetch, produce, set_quota},
};
use crate::program;

const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const PASSWORD: &str = "correct-horse";

fn options() -> BrokerOptions {
    let account =
        format!("org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"{PASSWORD}\";");
    program::broker()
        .set(SETTINGS[0].0, SETTINGS[0].1)
        .set("super.users", "User:CN=a,O=b; User:admin")
        .set("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.plaintext.plain.sasl.jaas.config", &account)
}

fn log_in(broker: SocketAddr, user: &str) -> Connection {
    let mut connection = Connection::open_from(CLIENT, broker);
    connection.ask(&SaslHandshakeRequest::default().with_mechanism(text("PLAIN")), 1);
    let token = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0{PASSWORD}").into());
    assert_eq!(connection.ask(&token, 2).error_code, 0);
    connection
}

/// Adds the user alice, who may do everything with [`TOPIC`] from [`CLIENT`].
fn add_alice(admin: &mut Connection) {
    let request = build(|request: &mut AlterUserScramCredentialsRequest| {
        let user = add(&mut request.upsertions);
        (user.name, user.mechanism, user.iterations, user.salt) = (text("alice"), 1, 4096, "salt".into());
        user.salted_password = Mechanism::Sha256.salted_password(PASSWORD.as_bytes(), b"salt", 4096).into();
    });
    assert_eq!(admin.ask(&request, 0).results[0].error_code, 0);
    create_acls(admin, vec![allow(CLIENT, ALL, TOPIC).with_principal(text("User:alice"))]);
}

/// Deletes the only ACL of [`CLIENT`].
fn revoke(admin: &mut Connection) {
    let request = build(|request: &mut DeleteAclsRequest| {
        let filter = add(&mut request.filters);
        (filter.resource_type_filter, filter.operation, filter.permission_type) = (1, 1, 1);
        (filter.resource_name_filter, filter.principal_filter) = (None, None);
        filter.host_filter = Some(text(&CLIENT.to_string()));
    });
    assert_eq!(admin.ask(&request, 3).filter_results[0].matching_acls.len(), 1);
}

fn produce_error(connection: &mut Connection) -> i16 {
    connection.ask(&produce(1), 9).responses[0].partition_responses[0].error_code
}

#[test]
fn the_controller_applies_the_acls_and_quotas_of_the_original_client() {
    let fleet = Fleet::start_cluster(3, &options());
    let brokers: Vec<_> = (0..3).filter_map(|node| fleet.broker(node)).collect();
    let mut admins: Vec<_> = brokers.iter().map(|broker| log_in(broker.kafka(), "admin")).collect();
    until("three brokers", || admins[0].ask(&MetadataRequest::default(), 12).brokers.len() == 3);
    // Two of the brokers forward. Nothing below waits, because a confirmed change holds on every broker.
    for admin in &mut admins {
        add_alice(admin);
        let mut clients: Vec<_> = brokers.iter().map(|broker| log_in(broker.kafka(), "alice")).collect();
        for alice in &mut clients {
            let mut create = |name| alice.ask(&new_topic(name).with_validate_only(true), 7).topics[0].error_code;
            assert_eq!((create(TOPIC.1), create("other"), produce_error(alice)), (0, 29, 3));
        }
        revoke(admin);
        assert_eq!(clients.iter_mut().map(produce_error).collect::<Vec<_>>(), [29; 3]);
    }

    // The brokers create their own topics although the client may not.
    create_acls(&mut admins[0], vec![allow(CLIENT, READ, GROUP).with_principal(text("User:*"))]);
    let (mut alice, find) =
        (log_in(brokers[1].kafka(), "alice"), FindCoordinatorRequest::default().with_key(text(GROUP.1)));
    until("a coordinator", || alice.ask(&find, 3).error_code == 0);

    set_quota(&mut admins[0], ("user", Some("admin")), "controller_mutation_rate", Some(0.001));
    for (admin, name) in admins.iter_mut().zip(["a", "b", "c"]) {
        assert!(admin.ask(&new_topic(name), 5).throttle_time_ms > 0);
        assert_muted(admin);
    }
}

#[test]
fn acls_and_users_survive_a_crash_and_a_snapshot() {
    let mut broker = options().set("metadata.log.max.record.bytes.between.snapshots", "1024").start();
    let mut admin = log_in(broker.kafka(), "admin");
    add_alice(&mut admin);
    create_acls(&mut admin, (0..100).map(|host| allow(Ipv4Addr::new(127, 0, 1, host), READ, GROUP)).collect());
    admin.ask(&new_topic(TOPIC.1), 7);
    let acls = admin.ask(&any_acl(), 3);
    until("a snapshot", || broker.printed().contains("snapshot"));
    broker.kill();
    let broker = broker.restart();
    assert_eq!(log_in(broker.kafka(), "admin").ask(&any_acl(), 3), acls);
    assert_eq!(produce_error(&mut log_in(broker.kafka(), "alice")), 0);
}

#[test]
fn a_revocation_reaches_a_waiting_fetch() {
    let (broker, _) = prepared_broker();
    let (mut admin, mut consumer) = (broker.connect(), Connection::open_from(CLIENT, broker.kafka()));
    create_acls(&mut admin, vec![allow(CLIENT, READ, TOPIC)]);
    consumer.send(&frame(&encode_request(&fetch(1), 12, 1))).unwrap();
    until("the fetch waits", || broker.metrics().contains("requests_total{api=\"Fetch\"} 1"));
    revoke(&mut admin);
    assert_eq!(produce_error(&mut admin), 0);
    let (response, _) = decode_response::<FetchRequest>(consumer.read_frame().unwrap().unwrap(), 12).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 29);
}

#[test]
fn a_denied_topic_does_not_affect_the_other_topics_of_a_request() {
    let (broker, _) = prepared_broker();
    let (mut admin, mut client) = (broker.connect(), Connection::open_from(CLIENT, broker.kafka()));
    create_acls(&mut admin, vec![allow(CLIENT, ALL, (2, "own"))]);
    let topics = ["denied", "own", TOPIC.1].map(|name| new_topic(name).topics).concat();
    let created = client.ask(&CreateTopicsRequest::default().with_topics(topics), 7).topics;
    assert_eq!(created.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [29, 0, 29]);
    assert_eq!(admin.ask(&new_topic("denied"), 7).topics[0].error_code, 0);

    let mut both = produce(1);
    both.topic_data.push(both.topic_data[0].clone().with_name(text("own")));
    assert_eq!(error_codes(&format!("{:?}", client.ask(&both, 9))), [29, 0]);
    client.send(&frame(&encode_request(&both.with_acks(0), 9, 1))).unwrap();
    client.await_close().unwrap();
    assert_eq!(admin.ask(&produce(1), 9).responses[0].partition_responses[0].base_offset, 1);
}

#[test]
fn a_regular_expression_finds_only_topics_that_the_consumer_may_describe() {
    let (broker, topic_id) = prepared_broker();
    let (mut admin, mut consumer) = (broker.connect(), Connection::open_from(CLIENT, broker.kafka()));
    admin.ask(&new_topic("other"), 7);
    create_acls(&mut admin, vec![allow(CLIENT, READ, TOPIC), allow(CLIENT, READ, (3, "patterns"))]);
    let mut heartbeat = build(|request: &mut ConsumerGroupHeartbeatRequest| {
        (request.group_id, request.member_id) = (text("patterns"), text("member"));
        (request.rebalance_timeout_ms, request.topic_partitions) = (60_000, Some(Vec::new()));
        request.subscribed_topic_regex = Some(text("o.*"));
    });
    let assigned = eventually("an assignment", TIMEOUT, || {
        let response = consumer.ask(&heartbeat, 1);
        heartbeat.member_epoch = response.member_epoch;
        Some(response.assignment?.topic_partitions).filter(|topics| !topics.is_empty())
    });
    assert_eq!(assigned.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(), [topic_id]);
}

#[test]
fn the_audit_log_names_principal_and_address_and_is_limited_in_rate() {
    let broker = options().start();
    let mut admin = log_in(broker.kafka(), "admin");
    add_alice(&mut admin);
    let mut alice = log_in(broker.kafka(), "alice");
    alice.ask(&new_topic(TOPIC.1), 7);
    let denied = (0..500).flat_map(|number| new_topic(&format!("t{number}\nforged line")).topics);
    alice.ask(&CreateTopicsRequest::default().with_topics(denied.collect()), 7);
    set_quota(&mut admin, ("user", None), "producer_byte_rate", Some(1e6));
    let change = build(|request: &mut IncrementalAlterConfigsRequest| {
        let resource = add(&mut request.resources);
        (resource.resource_type, resource.resource_name) = (2, text(TOPIC.1));
        let setting = add(&mut resource.configs);
        (setting.name, setting.value) = (text("retention.ms"), Some(text("987654321")));
    });
    alice.ask(&change, 1);
    revoke(&mut admin);

    let log = eventually("the last line", TIMEOUT, || Some(broker.printed()).filter(|log| log.contains("ACL deleted")));
    for (event, user, subject) in [
        ("credential set", "admin", "SCRAM-SHA-256 of User:alice"),
        ("ACL created", "admin", "Allow User:alice All on Topic:Literal:other.orders"),
        ("request denied", "alice", "operation=Create resource=Topic name=\"t0"),
        ("quota changed", "admin", "user=<default> producer_byte_rate=1000000"),
        ("settings changed", "alice", "topic other.orders: retention.ms"),
    ] {
        let parts = ["audit", event, &format!("principal=\"User:{user}\" address={CLIENT}"), subject];
        assert!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{parts:?} in\n{log}");
    }
    assert_eq!(log.matches("request denied").count(), 20);
    for absent in [PASSWORD, "987654321", "\nforged line", "resource=Cluster", "super.users"] {
        assert!(!log.contains(absent), "{absent} in\n{log}");
    }
}

#[test]
fn a_mistake_in_the_authorizers_settings_stops_the_start() {
    for (key, value, advice) in [
        ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer", "StandardAuthorizer"),
        ("super.users", "admin", "User:alice"),
        ("super.users", "User:a,User:b", "semicolons"),
        ("allow.everyone.if.no.acl.found", "yes", "true or false"),
    ] {
        let error = options().set(key, value).try_start().unwrap_err();
        assert!(error.contains(key) && error.contains(advice), "{error}");
    }
}
