//! `tidemark user`, `acl` and `quota`, and their effect on clients.

use crate::{
    program,
    security::fixture::{SecureBroker, Workspace},
};

/// Returns the rows of a table without its header, with single spaces between the cells.
fn rows(table: &str) -> Vec<String> {
    table.lines().skip(1).map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn a_user_is_added_changed_and_removed() {
    let broker = SecureBroker::start("");
    let (workspace, log_in) = (&broker.workspace, || broker.run("topic list --client-config alice.properties"));
    broker.run("user add alice").fails_with("the password is empty");
    broker.add_user("alice", "first, pässword=");
    log_in().success();
    broker.run("user add User:alice").fails_with("already exists");
    broker.run("user list --client-config alice.properties").fails_with("CLUSTER_AUTHORIZATION_FAILED");
    assert_eq!(rows(&broker.run("user list").success()), ["alice SCRAM-SHA-256,SCRAM-SHA-512"]);
    assert_eq!(broker.run("user list --json").success().lines().count(), 1);

    workspace.write("secret.txt", "\u{feff}second\r\n\r\n");
    broker.run("user password bob --password-file secret.txt").fails_with("does not exist");
    broker.run("user password alice --password-file secret.txt --json").success();
    log_in().fails_with("SASL_AUTHENTICATION_FAILED");
    let settings = workspace.read("alice.properties").replace("first, pässword=", "second");
    workspace.write("alice.properties", &format!("\u{feff}{}", settings.replace('\n', "\r\n")));
    log_in().success();

    broker.run("user remove alice --json").success();
    log_in().fails_with("SASL_AUTHENTICATION_FAILED");
    broker.run("user remove alice").fails_with("does not exist");
}

#[test]
fn acls_take_effect_with_the_next_command() {
    let broker = SecureBroker::start("");
    broker.add_certificate("shop");
    let shop = |line: &str| broker.run(&format!("{line} --client-config certs/shop/client.properties"));
    let denied = |line| shop(line).fails_with("TOPIC_AUTHORIZATION_FAILED");
    denied("produce eu.orders one");
    broker.run("acl allow CN=shop produce eu. --prefix --json").success();
    shop("produce eu.orders one").success();
    assert!(shop("topic describe eu.orders").success().contains("LEADER"));
    denied("produce us.orders one");

    broker.run("acl allow CN=shop read eu.orders --host 127.0.0.77").success();
    denied("consume eu.orders");
    broker.run("acl allow CN=shop READ eu.orders --host 127.0.0.1").success();
    assert_eq!(shop("consume eu.orders").success(), "one\n");
    shop("consume eu.orders --group billing").fails_with("GROUP_AUTHORIZATION_FAILED");

    broker.run("acl deny * produce eu.orders --json").success();
    denied("produce eu.orders two");
    assert_eq!(shop("consume eu.orders").success(), "one\n");
    assert_eq!(rows(&broker.run("acl list bob").success()), ["User:* deny write topic eu.orders literal *"]);
    assert_eq!(
        rows(&broker.run("acl list --topic eu.returns").success()),
        ["User:CN=shop allow write topic eu. prefixed *", "User:CN=shop allow create topic eu. prefixed *"]
    );
    broker.run("acl remove * produce eu.orders").fails_with("--deny");
    broker.run("acl remove * produce eu.orders --deny").success();
    shop("produce eu.orders two").success();

    assert_eq!(broker.run("acl remove CN=shop --all --json").success().lines().count(), 4);
    assert_eq!(broker.run("acl list").success(), "");
    denied("consume eu.orders");
}

#[test]
fn quotas_are_set_listed_and_removed() {
    let broker = SecureBroker::start("");
    for arguments in [
        "alice --produce 1MB/s",
        "alice --consume 2MiB",
        "* --request-time 50%",
        "alice --client-id importer --mutations 2.5",
        "--ip 127.0.0.77 --connections 5/s",
    ] {
        broker.run(&format!("quota set {arguments} --json")).success();
    }
    let expected = [
        "ip 127.0.0.77 - - - - 5/s",
        "default user - - 50% - -",
        "user alice 1MB/s 2MiB/s - - -",
        "user alice with client-id importer - - - 2.5/s -",
    ];
    assert_eq!(rows(&broker.run("quota list").success()), expected);
    assert_eq!(rows(&broker.run("quota remove alice --produce").success()), ["user alice - 2MiB/s - - -"]);
    broker.run("quota remove alice").success();
    broker.run("quota remove alice").fails_with("has no such quota");
    assert_eq!(rows(&broker.run("quota list alice").success()), expected[3..]);
}

#[test]
fn mistakes_are_reported_with_their_remedy() {
    let broker = program::broker().start();
    let workspace = Workspace::new();
    workspace.write("typo.properties", "# comment\nsecurity.protocol=TLS");
    workspace.write("jks.properties", "security.protocol=SSL\nssl.truststore.location=trust.jks");
    std::fs::write(workspace.path("trust.jks"), [0xfe, 0xed, 0xfe, 0xed]).unwrap();
    for (line, message) in [
        ("acl allow alice read orders", "authorizer.class.name"),
        ("acl allow alice orders read", "`orders` is not an operation"),
        ("acl allow alice write orders --group billing", "does not apply to a group"),
        ("acl allow alice read orders --host 127.0.0.0/8", "single IP addresses"),
        ("acl allow alice read orders*", "--prefix"),
        ("acl remove alice", "an operation and a resource are required"),
        ("quota set alice", "--produce"),
        ("quota set --produce 1MB/s", "USER"),
        ("quota set alice --produce fast", "1MB/s"),
        ("topic list --client-config typo.properties", "line 2: security.protocol"),
        ("group list --client-config jks.properties", "keytool"),
        ("cluster status --client-config missing.properties", "cannot read"),
    ] {
        workspace.run(&format!("{line} --bootstrap {}", broker.kafka())).fails_with(message);
    }
}
