//! Backups in format 2 restore every record once, whatever happens to their writers.

use std::{fs, os::unix::fs::PermissionsExt};

use age::secrecy::ExposeSecret;
use harness::{Broker, block_on, bucket::Bucket, topics};
use tidemark_operations::backup::{Recipients, create_in_store};
use tidemark_store::{ErrorKind, SharedStore};

use super::watched::*;
use crate::{
    operations::setup::{assert_same, fill},
    program::{broker, cli},
};

/// Makes a backup with `--keep 1` some days from now, and returns its notes or its error.
fn create(store: SharedStore, broker: &Broker, days: i64) -> Result<Vec<String>, String> {
    let creating = async {
        create_in_store(&client_at(broker, days * DAY_MS).await, store, 1, Recipients::default(), &|_, _| ()).await
    };
    block_on(creating).map(|created| created.notes).map_err(|error| error.to_string())
}

#[test]
fn a_backup_copies_only_what_is_new_and_stays_with_its_cluster() {
    let (old, bucket) = (filled(20), Bucket::new());
    bucket.path().inspect(|path| fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap());
    run(&bucket, &old, "verify URL").fails_with("no complete backup");
    run(&bucket, &old, "create URL").success();
    assert!(bucket.path().is_none_or(|path| path.metadata().unwrap().permissions().mode() & 0o077 == 0));
    let first = records(&old);
    add(&old, 1, "second");
    topics::delete_below(&old, "t", 1, 1);
    assert!(run(&bucket, &old, "create URL --json").json()["copied_bytes"].as_u64().unwrap() < 100);
    assert_eq!(restored(&bucket, "URL --backup 1"), first);
    run(&bucket, &old, "create URL --keep 2").success();
    assert_eq!(run(&bucket, &old, "verify URL").success().lines().count(), 2);
    run(&bucket, &old, "verify URL --backup 1").fails_with("has no backup 1");
    assert_eq!(restored(&bucket, "URL"), records(&old));
    run(&bucket, &filled(1), "create URL").fails_with("its own directory");
    run(&bucket, &old, "create URL/packs").fails_with("other files");
}

#[test]
fn a_writer_that_dies_at_any_request_leaves_a_whole_backup() {
    let (old, original) = (filled(2), Bucket::new());
    // The run has a backup and a pack to delete, a pack to replace, and records to copy.
    for topic in ["gone", "going"] {
        fill(&old, topic, 120);
        create(original.store(), &old, 0).unwrap();
        cli(&old, &format!("topic delete {topic}")).success();
        add(&old, 2, topic);
    }
    let (before, after) = (restored(&original, "URL"), records(&old));
    for last in 0.. {
        let bucket = copy_of(&original);
        let store =
            Watched::with(&bucket, move |number, _| if number < last { Outcome::Passes } else { Outcome::Fails });
        let result = create(store.clone(), &old, 2);
        let found = restored(&bucket, "URL");
        assert!(found == after || (found == before && result.is_err()), "request {last}");
        create(bucket.store(), &old, 4).unwrap();
        create(bucket.store(), &old, 6).unwrap();
        assert_eq!(restored(&bucket, "URL"), after);
        assert_eq!(named(&bucket, "packs/").len(), 2, "request {last}");
        assert!(bucket.objects().values().sum::<u64>() < 50_000);
        if store.take().len() <= last {
            return drop(result.unwrap());
        }
    }
}

#[test]
fn a_writer_recognises_its_manifest_after_a_lost_answer() {
    let (old, bucket) = (filled(2), Bucket::new());
    for (request, kind, succeeds) in [
        ("put packs", ErrorKind::Unavailable, false),
        ("create 0", ErrorKind::Exists, true),
        ("create 0", ErrorKind::Unavailable, true),
    ] {
        add(&old, 2, "more");
        let store = Watched::with(&bucket, move |_, line| {
            if line.starts_with(request) { Outcome::LosesAnswer(kind) } else { Outcome::Passes }
        });
        assert_eq!(create(store, &old, 0).is_ok(), succeeds);
    }
    // The second run has continued with the pack of the first.
    assert_eq!((named(&bucket, "packs/").len(), restored(&bucket, "URL")), (3, records(&old)));
}

#[test]
fn a_run_that_others_overtake_at_any_request_does_no_harm() {
    let old = filled(2);
    // Three other runs also delete the manifest whose number the slow one wants.
    for others in [1, 3] {
        for place in 0.. {
            let bucket = Bucket::new();
            create(bucket.store(), &old, 0).unwrap();
            add(&old, 2, "slow");
            let (source, direct) = (old.clone(), bucket.store());
            let store = Watched::with(&bucket, move |number, _| {
                for other in (0..others).filter(|_| number == place) {
                    add(&source, 2, "fast");
                    create(direct.clone(), &source, 2 * other).unwrap();
                }
                Outcome::Passes
            });
            let (result, requests) = (create(store.clone(), &old, 8), store.take());
            let commit = requests.iter().position(|line| line.starts_with("create 0")).unwrap_or(place);
            assert!(result.is_err() || place == 0 || place > commit, "{place} of {requests:?}");
            assert!(result.as_ref().err().is_none_or(|error| error.contains("another run")), "{result:?}");
            assert_eq!(restored(&bucket, "URL"), records(&old));
            if requests.len() <= place {
                break;
            }
        }
    }
}

#[test]
fn a_retired_backup_stays_for_a_restore_that_has_begun() {
    let (old, new, bucket) = (filled(1), broker().start(), Bucket::new());
    create(bucket.store(), &old, 0).unwrap();
    let (first, mut backups) = (records(&old), block_on(open(bucket.store())));
    topics::delete_below(&old, "t", 0, 1);
    create(bucket.store(), &old, 5).unwrap();
    create(bucket.store(), &old, 5).unwrap();
    block_on(async {
        backups.restore(&new.client().await.admin(), &backups.manifest(None).await?, 0, &|_, _| ()).await
    })
    .unwrap();
    assert_eq!(records(&new), first);
    create(bucket.store(), &old, 7).unwrap();
    assert_eq!(named(&bucket, ""), ["000003.manifest", "000004.manifest"]);
}

#[test]
fn damage_is_found_and_a_later_backup_is_whole() {
    let (old, new, bucket) = (filled(20), broker().start(), Bucket::new());
    let assert_heals = || {
        assert!(run(&bucket, &old, "create URL").err.contains("copied again"));
        assert_eq!(restored(&bucket, "URL"), records(&old));
    };
    run(&bucket, &old, "create URL").success();
    for name in named(&bucket, "") {
        flip(&bucket, &name);
        run(&bucket, &new, "verify URL").fails_with(&name);
        run(&bucket, &new, "restore URL").fails_with(&name);
        flip(&bucket, &name);
    }
    block_on(bucket.store().delete(&named(&bucket, "packs/")[0])).unwrap();
    run(&bucket, &new, "restore URL").fails_with("missing or damaged");
    assert_heals();
    flip(&bucket, "000002.manifest");
    fill(&old, "gone", 120);
    assert_heals();
    flip(&bucket, "000002.manifest");
    run(&bucket, &new, "verify URL --backup 2").success();
    // Only the repacking notices this damage.
    flip(&bucket, &named(&bucket, "packs/000003")[0]);
    cli(&old, "topic delete gone").success();
    assert_heals();
    run(&bucket, &new, "restore URL").success();
}

#[test]
fn a_restore_that_meets_a_damaged_pack_serves_nothing_and_can_continue() {
    let (old, new, bucket) = (filled(3), broker().start(), Bucket::new());
    (0..26).for_each(|_| add(&old, 3, &"x".repeat(900_000)));
    run(&bucket, &old, "create URL").success();
    let (last, _) = bucket.objects().into_iter().find(|(_, bytes)| (1 << 20..40 << 20).contains(bytes)).unwrap();
    flip(&bucket, &last);
    run(&bucket, &new, "restore URL").fails_with("the restore is incomplete");
    run(&bucket, &new, "confirm").fails_with("incomplete");
    flip(&bucket, &last);
    run(&bucket, &new, "restore URL").success();
    (0..3).for_each(|index| assert_same(&old, &new, &format!("consume t --partition {index}")));
}

#[test]
fn a_store_that_overwrites_is_refused() {
    let bucket = Bucket::new();
    let error = create(Watched::with(&bucket, |_, _| Outcome::Overwrites), &filled(1), 0).unwrap_err();
    assert!(error.contains("If-None-Match") && bucket.objects().is_empty(), "{error}");
}

#[test]
#[allow(deprecated, reason = "most users have X25519 keys")]
fn an_encrypted_backup_needs_a_secret_key_only_to_be_read() {
    let (old, bucket, home) = (filled(2), Bucket::new(), tempfile::tempdir().unwrap());
    let [(one, one_file), (two, two_file), (_, wrong_file)] = ["one", "two", "wrong"].map(|name| {
        let (key, path) = (age::x25519::Identity::generate(), home.path().join(name));
        fs::write(&path, format!("\u{feff}# A comment\r\n{}\r\n", key.to_string().expose_secret())).unwrap();
        (key.to_public(), path.display().to_string())
    });
    fill(&old, "gone", 120);
    cli(&old, "group reset billing --topic t --to 1 --yes").success();
    run(&bucket, &old, &format!("create URL --encrypt-to {one} --encrypt-to {two}")).success();
    cli(&old, "topic delete gone").success();
    add(&old, 2, "second");
    let both = home.path().join("both");
    fs::write(&both, format!("\u{feff}{two}\r\n{one}\r\n")).unwrap();
    run(&bucket, &old, &format!("create URL --encrypt-to {} --keep 1", both.display())).success();
    assert_eq!(named(&bucket, "packs/000002").len(), 2, "one of them replaces the first pack");
    for name in named(&bucket, "") {
        let body = String::from_utf8_lossy(&block_on(bucket.store().get(&name, None)).unwrap()).into_owned();
        assert!(!["first 0", "second 0", "billing"].iter().any(|secret| body.contains(secret)), "{name}");
        assert!(name.starts_with("packs") || body.contains(r#""metadata":"""#));
    }
    run(&bucket, &old, "create URL").fails_with("add --encrypt-to");
    run(&bucket, &old, &format!("create URL --encrypt-to {one}")).fails_with("another set of keys");
    assert!(!run(&bucket, &old, &format!("create URL --encrypt-to {one_file}")).error().contains("AGE-SECRET"));
    assert_eq!(run(&bucket, &old, "list URL --json").json()["groups"], 1);
    let new = broker().start();
    for verb in ["verify", "restore"] {
        run(&bucket, &new, &format!("{verb} URL")).fails_with("add --identity");
        run(&bucket, &new, &format!("{verb} URL --identity {wrong_file}")).fails_with("other keys");
        run(&bucket, &new, &format!("{verb} URL --identity {one_file}")).success();
    }
    assert_eq!(cli(&new, "group describe billing --json").json()["partitions"][0]["offset"], 1);
    assert_eq!(restored(&bucket, &format!("URL --identity {two_file}")), records(&old));
}

#[test]
fn a_plain_path_keeps_the_format_with_which_it_has_begun() {
    let (old, bucket, key) = (filled(1), Bucket::file(), age::pq::Identity::generate());
    let (home, encrypt) = (bucket.path().unwrap().display(), format!("--encrypt-to {}", key.to_public()));
    let text = format!("\u{feff}{}\r\n", key.to_string().expose_secret());
    fs::write(format!("{home}/key"), Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    run(&bucket, &old, &format!("create {home}/plain")).success();
    run(&bucket, &old, &format!("create {home}/plain {encrypt}")).fails_with("format 1");
    run(&bucket, &old, "create URL/plain").fails_with("format 1");
    run(&bucket, &old, "create URL/packed").success();
    run(&bucket, &old, &format!("create {home}/packed {encrypt}")).fails_with("not encrypted");
    run(&bucket, &old, &format!("create {home}/secret {encrypt}")).success();
    run(&bucket, &old, &format!("create {home}/secret")).fails_with("add --encrypt-to");
    assert_eq!(restored(&bucket, &format!("{home}/secret --identity {home}/key")), records(&old));
}
