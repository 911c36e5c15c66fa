//! Sends the cases of the suite `security` to both brokers under the same ACLs, and compares the APIs that manage ACLs
//! and credentials.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
};

use harness::{Apache, Connection, eventually, until};
use kafka_protocol::messages::*;

use crate::{
    KAFKA_SETTINGS, allowed,
    api_cases::{
        case::*,
        scenario::{self, allow, any_acl},
    },
    compare, lines,
    peer::{Peer, TIMEOUT},
    program,
};

/// The host of the ACLs that are only stored and listed.
const HOST: Ipv4Addr = Ipv4Addr::new(127, 2, 0, 1);

#[test]
fn permissions_are_checked_as_in_kafka() {
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[KAFKA_SETTINGS, scenario::SETTINGS].concat());
    let options = program::broker();
    let broker = scenario::SETTINGS.iter().fold(options, |options, (key, value)| options.set(key, value)).start();
    let ((ours, _), (theirs, unexpected)) = (record(broker.kafka()), record(kafka.kafka()));
    let (left, _) = compare::judge(&compare::differences(&ours, &theirs), allowed::ALLOWED);
    println!("{} cases", theirs.responses.len());
    assert!(
        left.is_empty() && unexpected.is_empty(),
        "{}\nKafka contradicts these cases: {unexpected:#?}",
        lines(&left)
    );
}

/// Returns all responses of one broker, and the names of the cases whose prediction was wrong.
fn record(broker: SocketAddr) -> (Peer, Vec<String>) {
    let topic_id = scenario::prepare(&mut Connection::open(broker));
    let (mut peer, mut unexpected) = (Peer::new(broker, ""), Vec::new());
    peer.await_topic(TOPIC.1, 1);
    for outcome in scenario::run(broker, &scenario::kafka_cases(topic_id)) {
        peer.keep_text(&outcome.name, &outcome.response, 0);
        unexpected.extend((!outcome.is_as_expected).then_some(outcome.name));
    }
    acls(&mut peer);
    credentials(&mut peer);
    (peer, unexpected)
}

fn acls(peer: &mut Peer) {
    let creations = vec![
        allow(HOST, READ, (2, "foo")),
        allow(HOST, READ, (2, "foo")),
        allow(HOST, WRITE, (2, "f")).with_resource_pattern_type(4).with_permission_type(2),
        allow(HOST, ALL, (2, "*")).with_principal(text("User:*")),
        allow(HOST, READ, (3, "fooa")).with_principal(text("Group:staff")),
        allow(HOST, READ, (2, "")),
        allow(HOST, ALTER, (4, "another-cluster")),
        allow(HOST, READ, (2, "bar")).with_principal(text("alice")),
    ];
    peer.ask("CreateAcls, valid and invalid", &CreateAclsRequest::default().with_creations(creations), 3);
    let all = any_acl().with_host_filter(Some(text(&HOST.to_string())));
    until("the ACLs are listed", || peer.prepare(&all, 3).resources.len() == 4);
    for pattern in 1..=4 {
        for name in [None, Some("foo"), Some("f"), Some("*"), Some("fooa")] {
            let filter = all.clone().with_pattern_type_filter(pattern).with_resource_name_filter(name.map(text));
            peer.ask(&format!("DescribeAcls, pattern {pattern}, name {name:?}"), &filter, 3);
        }
    }
    peer.ask("DescribeAcls, by type", &all.clone().with_resource_type_filter(3), 1);
    peer.ask("DescribeAcls, by operation", &all.clone().with_operation(READ), 2);
    peer.ask("DescribeAcls, by permission", &all.clone().with_permission_type(2), 3);
    peer.ask("DescribeAcls, by principal", &all.clone().with_principal_filter(Some(text("User:*"))), 3);
    let delete = build(|request: &mut DeleteAclsRequest| {
        for (pattern, name) in [(2, "foo"), (3, "foo"), (3, "none")] {
            let filter = add(&mut request.filters);
            (filter.pattern_type_filter, filter.resource_name_filter) = (pattern, Some(text(name)));
            (filter.resource_type_filter, filter.operation, filter.permission_type) = (1, 1, 1);
            (filter.principal_filter, filter.host_filter) = (None, all.host_filter.clone());
        }
    });
    peer.ask("DeleteAcls, overlapping filters", &delete, 3);
    peer.ask("DeleteAcls, again", &delete, 3);
}

fn credentials(peer: &mut Peer) {
    let alter = build(|request: &mut AlterUserScramCredentialsRequest| {
        for (name, mechanism) in [("alice", 1), ("absent", 1), ("both", 1)] {
            let user = add(&mut request.deletions);
            (user.name, user.mechanism) = (text(name), mechanism);
        }
        let invalid = [("few", 1, 4095), ("many", 2, 16385), ("unknown", 3, 4096)];
        let repeated = [("twice", 1, 4096), ("twice", 2, 4096), ("both", 2, 4096)];
        for (name, mechanism, iterations) in [("carol", 2, 8192)].into_iter().chain(invalid).chain(repeated) {
            let user = add(&mut request.upsertions);
            (user.name, user.mechanism, user.iterations) = (text(name), mechanism, iterations);
            (user.salt, user.salted_password) = (vec![1; 16].into(), vec![2; 64].into());
        }
    });
    peer.ask("AlterUserScramCredentials, valid and invalid", &alter, 0);
    let unnamed = vec![alter.upsertions[0].clone().with_name(text(""))];
    peer.ask(
        "AlterUserScramCredentials, empty name",
        &AlterUserScramCredentialsRequest::default().with_upsertions(unnamed),
        0,
    );
    let all = DescribeUserScramCredentialsRequest::default().with_users(None);
    eventually("the user is listed", TIMEOUT, || {
        peer.prepare(&all, 0).results.into_iter().find(|user| &*user.user == "carol")
    });
    peer.ask("DescribeUserScramCredentials, after changes", &all, 0);
}
