//! Users, ACLs and quotas. `tests/compat/mqtt` has TLS and certificates.

use std::time::Duration;

use harness::{mqtt::*, until};

use super::setup::retain;
use crate::security::fixture::SecureBroker;

const PASSWORD: &str = "a-long-password";

#[test]
fn acls_and_user_levels_decide_about_each_message() {
    let broker = SecureBroker::start(
        "tidemark.mqtt.listeners=mqtt://127.0.0.1:0\ntidemark.mqtt.login.required=true\ntidemark.mqtt.map=home/{user}/# homes,news/# news",
    );
    ["ann", "bob"].iter().for_each(|user| broker.add_user(user, PASSWORD));
    for line in ["topic create homes", "topic create news", "acl allow * read,write homes", "acl allow ann write news"]
    {
        broker.run(line).success();
    }
    let (port, user) = (broker.port("mqtt"), |name| Connect { id: "same", ..Connect::user(name, PASSWORD) });
    let wrong = Connect::user("ann", "mistyped-secret");
    let refused = [
        Connect::default(),
        wrong,
        Connect { is_v3: true, ..wrong },
        Connect { will: Some(("news/a", 0)), ..user("bob") },
    ];
    assert_eq!(refused.map(|connect| connect.try_to(port).unwrap_err().unwrap()), [0x87, 0x86, 4, 0x87]);

    let (mut ann, mut bob) = (user("ann").to(port), user("bob").to(port));
    for name in ["news/a", "home/ann/a", "elsewhere"] {
        assert_eq!(
            [bob.try_publish(&Message::new(QOS1 | RETAIN, name, "x")), bob.try_subscribe(name, 0)],
            [Some(0x87); 2],
            "{name}"
        );
    }
    assert_eq!(bob.try_subscribe("$share/g/home/bob/#", 1), Some(0x87), "the group needs an ACL");
    ["news/a", "home/ann/a"].iter().for_each(|name| retain(&mut ann, name, "hidden"));
    let mut bob = bob.subscribed("#", 1);
    ann.publish("home/ann/a", "hidden");
    let mut other = Connect { is_v3: true, ..Connect::user("bob", PASSWORD) }.to(port);
    other.publish("home/bob/a", "own");
    bob.gets("own");
    assert_eq!(other.try_publish(&Message::new(QOS1, "news/a", "x")), None);
    broker.run("acl allow bob read news").success();
    ann.publish("news/a", "allowed");
    bob.gets("allowed");
    broker.run("user remove bob").success();
    assert_eq!(bob.end(), Some(0x87));

    broker.run("quota set ann --produce 1kB").success();
    ann.publish("news/a", &"x".repeat(100_000));
    ann.send(&[0xC0, 0]);
    assert!(!ann.has_input(Duration::from_millis(500)), "a client over its quota is not read");
    until("the login is audited", || broker.process.printed().contains("MQTT password"));
    assert!(![PASSWORD, "mistyped-secret"].iter().any(|secret| broker.process.printed().contains(secret)));
}
