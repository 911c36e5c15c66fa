//! Long work outlasts the faults of a store and of the source of its keys, and continues after an interruption.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use harness::{Broker, Process, bucket::Bucket, now_ms, topics, until, wait::TIMEOUT};

use super::{
    mock::{Mock, refusal, response},
    mock_bucket::MockBucket,
    watched::*,
};
use crate::{
    operations::setup::assert_same,
    program::{against, broker},
};

const WAITS: &str = "tries again until the store answers";

pub fn start(bucket: &Bucket, broker: &Broker, line: &str) -> Process {
    let line = line.replace("URL", &bucket.url());
    Process::start(bucket.configure(against(broker.kafka(), &Vec::from_iter(line.split(' ')))))
}

#[test]
fn every_command_waits_for_a_busy_store_and_says_why() {
    let old = filled(2);
    let new = broker().start();
    let cloud = MockBucket::start();
    let writers = [(&*old, "backup create URL/b"), (&old, "export t -o URL/e")];
    let readers = [(&new, "backup list URL/b"), (&new, "backup verify URL/b"), (&new, "backup restore URL/b")];
    for (method, lines) in [("PUT", &writers[..]), ("GET", &readers)] {
        cloud.refuse(method, "", "503 SlowDown");
        let commands = Vec::from_iter(lines.iter().map(|(broker, line)| start(&cloud.bucket, broker, line)));
        commands.iter().for_each(|command| command.await_text(WAITS));
        cloud.heal();
        for mut command in commands {
            assert!(command.wait(TIMEOUT).success() && command.printed().contains("503 SlowDown"));
        }
    }
    assert_eq!(records(&new), records(&old));
}

#[test]
fn a_backup_continues_with_the_packs_of_a_run_that_has_failed() {
    let old = filled(3);
    let cloud = MockBucket::start();
    run(&cloud.bucket, &old, "create URL").success();
    (0..20).for_each(|_| add(&old, 3, &"x".repeat(900_000)));
    topics::delete_below(&old, "t", 1, 2);
    let mut packs = 0;
    cloud.answer(move |head| {
        packs += usize::from(head.starts_with("PUT") && head.contains("/packs/"));
        (packs > 1 && head.starts_with("PUT")).then(|| refusal("403 Forbidden", "AccessDenied"))
    });
    run(&cloud.bucket, &old, "create URL").fails_with("AccessDenied");
    assert_eq!(named(&cloud.bucket, "packs/").len(), 2);
    assert!(run(&cloud.bucket, &old, "clean URL --yes").err.contains("--force includes"));
    // The second attempt uploads the rest, and is interrupted too.
    cloud.refuse("PUT", ".manifest", "503 SlowDown");
    run(&cloud.bucket, &old, "create URL --store-wait 0s").fails_with("SlowDown");
    cloud.heal();
    add(&old, 3, "later");
    let resumed = run(&cloud.bucket, &old, "create URL --json");
    assert!(resumed.json()["copied_bytes"].as_u64().unwrap() < 1000, "{resumed:?}");
    assert!(cloud.bucket.objects().values().sum::<u64>() < 55_000_000);
    assert!(named(&cloud.bucket, "_unfinished").is_empty());
    let new = broker().start();
    run(&cloud.bucket, &new, "restore URL").success();
    (0..3).for_each(|index| assert_same(&old, &new, &format!("consume t --partition {index}")));
}

#[test]
fn an_encrypted_backup_does_not_continue_a_plain_one() {
    let old = filled(1);
    let cloud = MockBucket::start();
    cloud.refuse("PUT", ".manifest", "403 AccessDenied");
    run(&cloud.bucket, &old, "create URL").error();
    cloud.heal();
    let line = format!("create URL --json --encrypt-to {}", age::pq::Identity::generate().to_public());
    assert!(run(&cloud.bucket, &old, &line).json()["copied_bytes"].as_u64().unwrap() > 0);
}

#[test]
fn an_export_keeps_its_keys_while_they_are_valid_and_then_waits_for_new_ones() {
    // With 0, the service throttles.
    let key = Arc::new(AtomicUsize::new(1));
    let offered = key.clone();
    let service = Mock::start(None, move |_| match offered.swap(0, SeqCst) {
        0 => refusal("400 Bad Request", "Throttling"),
        number => {
            let expiry = jiff::Timestamp::from_millisecond(now_ms() + 240_000).unwrap();
            let keys = super::keys::XML.replace("LENT", &format!("KEY{number}"));
            response("200 OK", &keys.replace("2999-01-01T00:00:00Z", &expiry.to_string()))
        }
    });
    let old = filled(1);
    let cloud = MockBucket::start();
    let token = tempfile::NamedTempFile::new().unwrap();
    fs::write(&token, "proof").unwrap();
    let arguments = ["export", "t", "-o", &cloud.bucket.url(), "--follow", "--every", "100ms"];
    let mut command = cloud.bucket.configure(against(old.kafka(), &arguments));
    command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY").env("AWS_ROLE_ARN", "role");
    command.env("AWS_WEB_IDENTITY_TOKEN_FILE", token.path()).env("AWS_ENDPOINT_URL_STS", service.url());
    let export = Process::start(command);
    export.await_text("is up to date");
    add(&old, 1, "second");
    export.await_text("0001.parquet");
    cloud.refuse("", "KEY1", "400 ExpiredToken");
    export.await_text("no keys from the web identity: 400 Throttling");
    add(&old, 1, "third");
    key.store(2, SeqCst);
    until("the export goes on", || named(&cloud.bucket, ".parquet").len() == 3);
}

#[test]
fn keys_that_may_not_delete_make_backups_and_exports() {
    let old = filled(2);
    let cloud = MockBucket::start();
    cloud.refuse("DELETE", "", "403 AccessDenied");
    for _ in 0..2 {
        add(&old, 2, "more");
        let created = run(&cloud.bucket, &old, "create URL/b");
        assert!(created.code == Some(0) && created.err.is_empty(), "{created:?}");
        assert!(start(&cloud.bucket, &old, "export t -o URL/e").wait(TIMEOUT).success());
    }
    assert_eq!(restored(&cloud.bucket, "URL/b"), records(&old));
    start(&cloud.bucket, &old, "store check URL").await_text("backups and exports work without deletions");
}
