//! Users, ACLs and quotas.

use std::time::Duration;

use harness::until;

use super::setup::*;
use crate::security::fixture::SecureBroker;

const PASSWORD: &str = "a-long-password";

#[tokio::test]
async fn acls_decide_about_each_link_and_each_message() -> Result {
    let broker = SecureBroker::start("tidemark.amqp.listeners=amqp://127.0.0.1:0\ntidemark.amqp.login.required=true");
    ["ann", "bob"].iter().for_each(|user| broker.add_user(user, PASSWORD));
    for line in ["topic create t", "tenant add acme", "acl allow ann write t", "acl allow bob read t"] {
        broker.run(line).success();
    }
    let port = broker.port("amqp");
    for (user, password) in [("", ""), ("ann", ""), ("ann", "mistyped-secret")] {
        assert_fails(log_in(port, user, password).await?.sender("t").await, "login is refused");
    }
    let (mut ann, mut bob) = (log_in(port, "ann", PASSWORD).await?, log_in(port, "bob", PASSWORD).await?);
    let relay = bob.sender("").await?;
    for address in ["t", "direct/t", "broadcast/t", "command/acme"] {
        assert_fails(bob.sender(address).await, "needs Write");
        assert_fails(bob.send(relay, &message("", &[(TO, Field::String(address))], &[])).await, "needs Write");
    }
    for address in ["t", "t::other", "direct/t"] {
        assert_fails(bob.receiver(address, 0).await, "Read on the group");
    }
    assert_fails(
        bob.attach(true, Field::Raw(&source("t", "", &["topic", "durable"]))).await,
        "Read on the group t.link.",
    );
    for address in ["/topic/t", "t?from=earliest", "telemetry/acme"] {
        assert_fails(ann.receiver(address, 0).await, "Read on the topic");
    }
    assert_fails(bob.receiver("/topic/__tidemark_amqp", 0).await, "reserved");
    let node = bob.receiver("", 0).await? as usize;
    assert_fails(ann.receiver(bob.links[node].address.as_ref().unwrap(), 0).await, "only the connection");

    let (link, _) = (ann.sender("t").await?, bob.receiver("/topic/t", 9).await?);
    assert_fails(ann.send(link, &message("", &[(1, Field::Binary(b"bob"))], &[])).await, "user-id");
    ann.send(link, &text("allowed")).await?;
    assert_eq!(bob.receive().await?.body(), "allowed");
    broker.run("acl deny bob read t").success();
    assert_fails(bob.receive().await, "Read on the topic");
    broker.run("user remove bob").success();
    assert_fails(bob.receive().await, "was removed");

    broker.run("quota set ann --produce 1kB").success();
    ann.send(link, &text(&"x".repeat(100_000))).await?;
    ann.patience = Duration::from_millis(500);
    assert_fails(ann.send(link, &text("over the quota")).await, "silent");
    until("the login is audited", || broker.process.printed().contains("AMQP password"));
    assert!(![PASSWORD, "mistyped-secret"].iter().any(|secret| broker.process.printed().contains(secret)));
    Ok(())
}
