//! A flow between clusters with TLS, logins and ACLs, with only the permissions that the documentation lists.

use tidemark_client::admin::{AclFilter, AclOperation, AclPermission};

use super::{
    cluster::{Cluster, until},
    setup::{Setup, tidemark},
};
use crate::security::fixture::SecureBroker;

/// Returns the lines of a `client.properties` with a cluster alias before each key.
fn with_alias(alias: &str, broker: &SecureBroker, file: &str) -> String {
    let properties = tidemark_properties::parse(broker.workspace.read(file).as_bytes()).unwrap();
    properties.iter().map(|property| format!("{alias}.{}={}\n", property.key, property.value)).collect()
}

#[test]
fn a_flow_logs_in_names_missing_permissions_and_copies_acls_without_write_access() {
    let (a, b) = (SecureBroker::start(""), SecureBroker::start(""));
    let [source, target] =
        [&a, &b].map(|broker| Cluster::connect(broker.workspace.load("certs/admin/client.properties")));
    let setup = Setup::between(&source, &target, "t");
    let acl = |broker: &SecureBroker, line: &str| drop(broker.run(&format!("acl {line}")).success());
    for topic in ["t", "t2"] {
        source.create(topic, 1, &[]);
        source.write(topic, 0, 0..10);
    }
    a.add_certificate("mirror");
    b.add_user("mirror", "correct-horse");
    let lines = with_alias("{a}", &a, "certs/mirror/client.properties")
        + &with_alias("{b}", &b, "mirror.properties")
        + "offset-syncs.topic.location=target\nsync.topic.acls.interval.seconds=1\nsync.group.offsets.enabled=true";
    for line in ["read,describe-configs t --prefix", "describe --group t", "describe --cluster"] {
        acl(&a, &format!("allow CN=mirror {line}"));
    }
    for line in ["allow alice all t", "allow bob write t", "deny eve write t", "allow carol read other"] {
        acl(&a, line);
    }

    let run = |lines: &str| tidemark(&["mirror", "run", &setup.file(lines)]);
    run(&lines.replace("correct-horse", "wrong")).fails_with("cluster b-t");
    run(&lines).fails_with("topic mm2-positions.a-t.internal");
    acl(&b, "allow mirror create,read,write mm2- --prefix");
    run(&lines).fails_with("transactional id mm2-positions.a-t.internal");
    acl(&b, "allow mirror write --transactional-id mm2-positions.a-t.internal");
    acl(&b, "allow mirror create,read,write,alter,alter-configs a-t. --prefix");
    acl(&b, "allow mirror alter --cluster");
    acl(&b, "allow mirror read --group t");
    acl(&b, "deny mirror write a-t.t2");

    let mirror = setup.mirror(&lines);
    mirror.await_text("TOPIC_AUTHORIZATION_FAILED");
    let copied = target.await_numbers("a-t.t", 0, 0..10);
    acl(&b, "remove mirror write a-t.t2 --deny");
    source.commit("t", "t", 0, 4);
    until("the group was moved", || target.committed("t", "a-t.t", 0) == Some(copied[4].offset));
    target.await_numbers("a-t.t2", 0, 0..10);
    let mut acls = Vec::new();
    until("the ACLs were copied", || {
        acls = super::cluster::block_on(target.admin.describe_acls(&AclFilter::default())).unwrap();
        acls.retain(|acl| acl.principal != "User:mirror");
        acls.len() >= 2
    });
    acls.sort();
    let acls: Vec<_> = acls.iter().map(|acl| (&*acl.principal, acl.permission, acl.operation, &*acl.name)).collect();
    let alice = ("User:alice", AclPermission::Allow, AclOperation::Read, "a-t.t");
    assert_eq!(acls, [alice, ("User:eve", AclPermission::Deny, AclOperation::Write, "a-t.t")]);
    assert!(!mirror.printed().contains("correct-horse"));
}
