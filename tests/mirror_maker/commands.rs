//! `check`, `plan` and `verify`, and the errors of a properties file.

use serde_json::json;

use super::{
    cluster::numbered,
    setup::{Setup, tidemark},
};

#[test]
fn check_explains_keys_resolves_providers_and_prints_no_secret() {
    tidemark(&["mirror", "check", concat!(env!("CARGO_MANIFEST_DIR"), "/examples/mirror-maker.properties")]).success();
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).to_str().unwrap().to_owned()
    };
    let secrets = write("secrets", "password=hunter2\nport=1");
    let text = format!(
        "clusters=A,B\nA.bootstrap.servers=127.0.0.1:${{file:{secrets}:port}}\nB.bootstrap.servers=127.0.0.1:2\n\
         A->B.enabled=true\nconfig.providers=file\n\
         config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
         A.security.protocol=SASL_PLAINTEXT\nA.sasl.mechanism=SCRAM-SHA-256\n\
         A.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\n\
         username=\"u\" password=\"${{file:{secrets}:password}}\";\n"
    );
    let checked = tidemark(&["mirror", "check", &write("good", &text)]).success();
    assert!(checked.contains("flows: A->B") && !checked.contains("hunter2"), "{checked:?}");
    let checked = tidemark(&["mirror", "check", &write("typo", &format!("{text}topcs=a")), "--json"]);
    assert!(
        checked.code == Some(1) && checked.out.contains(r#"{"line":11,"key":"topcs","status":"unknown""#),
        "{checked:?}"
    );
    tidemark(&["mirror", "run", &write("regex", &format!("{text}topics=a(b"))]).fails_with("regex:11: topics: \"a(b\"");
    tidemark(&["mirror", "run", &write("secret", &text.replace(":port", ":other"))]).fails_with("has no key other");
    tidemark(&["mirror", "run", &write("empty", "")]).fails_with("clusters: the key is missing");
}

#[test]
fn plan_lists_the_changes_and_writes_nothing() {
    let mut setup = Setup::start();
    setup.source.create("t", 3, &[("retention.ms", "5000000")]);
    setup.source.create("t2", 1, &[("cleanup.policy", "compact"), ("min.insync.replicas", "1")]);
    setup.source.create("other", 1, &[]);
    setup.target.create("a-t.t", 1, &[("retention.bytes", "9000000")]);
    let topics = (setup.source.topics(), setup.target.topics());
    let expected = json!([
        { "topic": "t", "copy": "a-t.t", "action": "append", "partitions_before": 1, "partitions": 3,
          "settings": { "retention.bytes": null, "retention.ms": "5000000" } },
        { "topic": "t2", "copy": "a-t.t2", "action": "create", "partitions_before": 0, "partitions": 1,
          "settings": { "cleanup.policy": "compact" } },
    ]);
    let plan = tidemark(&["mirror", "plan", &setup.file(""), "--json"]);
    assert_eq!((plan.code, &plan.json()["topics"]), (Some(0), &expected));
    assert_eq!((setup.source.topics(), setup.target.topics()), topics);
    assert_eq!(setup.target.partitions("a-t.t"), 1);
    setup.brokers[1].kill();
    tidemark(&["mirror", "plan", &setup.file("")]).fails_with("cluster b-t: ");
}

#[test]
fn verify_accepts_retention_at_the_source_and_finds_a_foreign_record() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 2, &[]);
    (0..2).for_each(|partition| source.write("t", partition, 0..20));
    let _mirror = setup.mirror("");
    assert_eq!(setup.await_equal()["offsets"], 40);
    target.delete_records(copy, 3);
    assert_eq!(setup.verify().code, Some(1));
    setup.on_both(&["verify", "--topics", "t", "--prefix", "a-t.", "--allow-shorter-history"]).success();
    source.delete_records("t", 8);
    setup.verify().success();

    target.send([numbered(copy, 1, 7).value("changed")]);
    source.write("t", 1, 20..30);
    target.await_numbers(copy, 1, (0..20).chain([7]).chain(20..30));
    let first_difference = || setup.verify().json()["differences"][0]["offset"].clone();
    super::cluster::until("the order differs", || first_difference() == 20);
    source.set("t", "cleanup.policy", Some("compact"));
    super::cluster::until("the latest record of a key differs", || first_difference() == 7);
}
