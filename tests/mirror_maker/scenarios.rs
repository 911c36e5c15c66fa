//! What users of MirrorMaker 2 rely on. Each scenario runs between any two clusters.

use std::time::Duration;

use tidemark_client::{Compression, Consumer, ConsumerConfig, ProducerConfig, Record};
use tidemark_record::HEADER_LEN;

use super::{
    cluster::{Cluster, block_on, numbered, send, until},
    formats::string,
    setup::{Setup, start, stop},
};

type Scenario = fn(&Setup);

macro_rules! scenarios {
    ($($name:ident),* $(,)?) => {
                pub const ALL: &[(&str, Scenario)] = &[$((stringify!($name), $name)),*];

        mod between_tidemarks {
            $(#[test] fn $name() { super::$name(&super::Setup::start()) })*
        }
    };
}

scenarios! {
    both_directions_copy_records_and_heartbeats_without_a_loop,
    batches_keep_their_compressed_bytes,
    only_committed_records_are_copied,
    idle_groups_follow_the_source_and_never_move_back,
    empty_partitions_and_active_groups_get_no_offsets,
    groups_behind_the_mirror_are_translated_after_a_restart,
    settings_partitions_and_new_topics_follow_the_source,
    identity_from_latest_without_transactions_or_internal_topics,
    seek_copies_exactly_the_chosen_records_again,
    flags_relay_into_a_topic_that_exists,
}

pub const BOTH_DIRECTIONS: &str = "{b}->{a}.enabled=true\ntopics=.*{t}\nemit.heartbeats.enabled=true\n\
                                   heartbeats.replication.enabled=true\nsync.group.offsets.enabled=true";

fn without_offsets(records: Vec<Record>) -> Vec<Record> {
    records.into_iter().map(|record| Record { offset: 0, ..record }).collect()
}

fn both_directions_copy_records_and_heartbeats_without_a_loop(setup: &Setup) {
    let Setup { source, target, topic, .. } = setup;
    for cluster in [source, target] {
        cluster.create(topic, 2, &[("cleanup.policy", "compact")]);
        (0..2).for_each(|partition| cluster.write(topic, partition, 0..100));
        cluster.commit(topic, topic, 1, 40);
    }
    let _mirror = setup.mirror(BOTH_DIRECTIONS);
    for (from, to, aliases) in [(source, target, ["{a}", "{b}"]), (target, source, ["{b}", "{a}"])] {
        let [near, far] = aliases.map(|alias| setup.name(alias));
        let copy = format!("{near}.{topic}");
        to.await_numbers(&copy, 0, 0..100);
        let copied = to.await_numbers(&copy, 1, 0..100);
        until("the group can fail over", || to.committed(topic, &copy, 1) == Some(copied[40].offset));
        assert_eq!(without_offsets(copied), without_offsets(from.records(topic, 1)));
        assert_eq!(to.setting(&copy, "cleanup.policy").unwrap(), "compact");
        let key = [string(&far), string(&near)].concat();
        until("three heartbeats were copied", || {
            let heartbeats = to.records(&format!("{near}.heartbeats"), 0);
            assert!(
                heartbeats.iter().flat_map(|one| &one.value).all(|value| value.len() == 10 && value[..2] == [0, 0])
            );
            heartbeats.iter().filter(|record| record.key.as_deref() == Some(&key[..])).count() >= 3
        });
        assert_eq!(from.topics().iter().find(|name| name.starts_with(&format!("{far}.{near}."))), None);
    }
    assert_eq!(setup.await_equal()["offsets"], 200);
}

fn batches_keep_their_compressed_bytes(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    source.create(topic, 5, &[]);
    for (partition, compression) in (0..).zip(Compression::ALL) {
        // Compressing again at the default level would give other bytes.
        let compression_level = matches!(compression, Compression::Gzip | Compression::Zstd).then_some(1);
        let config = ProducerConfig {
            compression,
            compression_level,
            linger: Duration::from_millis(200),
            ..ProducerConfig::default()
        };
        send(&source.producer(config), (0..500).map(|number| numbered(topic, partition, number)));
    }
    let _mirror = setup.mirror("");
    for partition in 0..5 {
        target.await_numbers(copy, partition, 0..500);
        let first = |cluster: &Cluster, topic| {
            cluster
                .fetch(topic, partition)
                .unwrap()
                .iter()
                .find_map(|fetched| fetched.batches().first().cloned())
                .unwrap()
        };
        let (original, copied) = (first(source, topic), first(target, copy));
        assert!(
            original.bytes[HEADER_LEN..] == copied.bytes[HEADER_LEN..] && copied.header.attributes.is_transactional()
        );
    }
}

fn only_committed_records_are_copied(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    source.create(topic, 1, &[("message.timestamp.type", "LogAppendTime")]);
    let _mirror = setup.mirror("");
    let producer =
        source.producer(ProducerConfig { transactional_id: Some(topic.clone()), ..ProducerConfig::default() });
    for (first, commits) in [(0, true), (100, false), (10, true), (200, false)] {
        block_on(producer.begin()).unwrap();
        send(&producer, (first..first + 10).map(|number| numbered(topic, 0, number).timestamp_ms(5)));
        if commits { block_on(producer.commit()) } else { block_on(producer.abort()) }.unwrap();
    }
    setup.await_equal();
    let (originals, copied) = (source.await_numbers(topic, 0, 0..20), target.await_numbers(copy, 0, 0..20));
    setup.commit_and_await(topic, originals[15].offset, copied[15].offset);
    assert_eq!(without_offsets(copied), without_offsets(originals));
    until("the lag is 0", || setup.status(copy)["lag_records"] == 0);
}

fn idle_groups_follow_the_source_and_never_move_back(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    source.create(topic, 1, &[]);
    source.write(topic, 0, 0..300);
    source.delete_records(topic, 50);
    source.commit(&setup.name("{t}-excluded"), topic, 0, 60);
    let _mirror = setup.mirror("sync.group.offsets.enabled=true\ngroups.exclude=.*-excluded");
    target.await_numbers(copy, 0, 50..300);
    source.write(topic, 0, 300..600);
    let copied = target.await_numbers(copy, 0, 50..600);
    let end = copied[549].offset + 1;
    for (upstream, downstream) in [(177, copied[127].offset), (433, copied[383].offset), (600, end)] {
        setup.commit_and_await(topic, upstream, downstream);
        until("the group was moved", || target.committed(topic, copy, 0) == Some(downstream));
    }
    assert!(setup.checkpoints(topic, 0).is_sorted_by_key(|(_, downstream)| *downstream));
    // The second checkpoint shows that the round of the first one has finished.
    setup.commit_and_await(topic, 70, copied[20].offset);
    setup.commit_and_await(topic, 60, copied[10].offset);
    assert_eq!(target.committed(topic, copy, 0), Some(end));
    assert_eq!(setup.checkpoints(&setup.name("{t}-excluded"), 0), []);
    let syncs = || setup.offset_syncs(source, "mm2-offset-syncs.{b}.internal");
    until("the last record has a sync", || syncs().last() == Some(&(599, end - 1)));
    assert!(syncs().iter().all(|(upstream, downstream)| copied[*upstream as usize - 50].offset == *downstream));
}

fn empty_partitions_and_active_groups_get_no_offsets(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    source.create(topic, 2, &[]);
    (0..2).for_each(|partition| source.write(topic, partition, 0..10));
    block_on(source.admin.delete_records(&[(topic, 1, 10)])).remove(0).2.unwrap();
    source.commit(topic, topic, 1, 10);
    let _mirror = setup.mirror("sync.group.offsets.enabled=true");
    let copied = target.await_numbers(copy, 0, 0..10);
    let config = ConsumerConfig { commit_interval: None, ..ConsumerConfig::new(topic) };
    let mut member = block_on(async { Consumer::subscribe(target.client.clone(), [copy], config) });
    block_on(member.wait_for_assignment()).unwrap();
    setup.commit_and_await(topic, 4, copied[4].offset);
    setup.commit_and_await(topic, 5, copied[5].offset);
    assert_eq!(target.committed(topic, copy, 0), None);
    block_on(member.leave());
    until("the idle group was moved", || target.committed(topic, copy, 0) == Some(copied[5].offset));
    assert_eq!((setup.checkpoints(topic, 1), target.committed(topic, copy, 1)), (vec![], None));
}

fn groups_behind_the_mirror_are_translated_after_a_restart(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    source.create(topic, 1, &[]);
    let lines = "offset-syncs.topic.location=target\noffset.lag.max=0";
    let mirror = setup.mirror(lines);
    let mut copied = Vec::new();
    for end in [100, 200, 300, 400] {
        source.write(topic, 0, end - 100..end);
        copied = target.await_numbers(copy, 0, 0..end);
    }
    setup.commit_and_await(topic, 150, copied[150].offset);
    until("the syncs are at the target", || {
        setup.offset_syncs(target, "mm2-offset-syncs.{a}.internal").last() == Some(&(399, copied[399].offset))
    });
    stop(mirror);
    source.write(topic, 0, 400..500);
    let _mirror = setup.mirror(lines);
    target.await_numbers(copy, 0, 0..500);
    setup.commit_and_await(&setup.name("{t}-late"), 200, copied[200].offset);
    setup.commit_and_await(topic, 299, copied[299].offset);
    assert!(setup.checkpoints(topic, 0).is_sorted_by_key(|(_, downstream)| *downstream));
    assert_eq!(source.partitions(&setup.name("mm2-offset-syncs.{b}.internal")), 0);
    assert_eq!(target.committed(topic, copy, 0), None, "group offsets are not synced by default");
}

fn settings_partitions_and_new_topics_follow_the_source(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    let is_set = |name: &str, value: Option<&str>| until(name, || target.setting(copy, name).as_deref() == value);
    source.create(topic, 1, &[("retention.bytes", "1000000"), ("delete.retention.ms", "1000")]);
    let mirror = setup.mirror(r"config.properties.exclude=delete\\.retention\\..*");
    is_set("retention.bytes", Some("1000000"));
    assert_eq!(target.setting(copy, "delete.retention.ms"), None);
    target.set(copy, "delete.retention.ms", Some("2000"));
    source.set(topic, "retention.bytes", Some("2000000"));
    is_set("retention.bytes", Some("2000000"));
    source.set(topic, "retention.bytes", None);
    is_set("retention.bytes", None);
    assert_eq!(target.setting(copy, "delete.retention.ms").unwrap(), "2000");

    block_on(source.admin.create_partitions(topic, 3, false)).unwrap();
    source.create(&format!("{topic}-new"), 1, &[]);
    source.write(topic, 2, 0..5);
    source.write(&format!("{topic}-new"), 0, 0..5);
    target.await_numbers(copy, 2, 0..5);
    target.await_numbers(&format!("{copy}-new"), 0, 0..5);

    stop(mirror);
    target.set(copy, "retention.bytes", Some("3000000"));
    let _mirror = setup.mirror("use.defaults.from=source");
    is_set("retention.bytes", Some("-1"));
}

fn identity_from_latest_without_transactions_or_internal_topics(setup: &Setup) {
    let Setup { source, target, topic, .. } = setup;
    source.create(topic, 1, &[]);
    source.write(topic, 0, 0..10);
    let lines = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
                 {a}.consumer.auto.offset.reset=latest\n{b}.exactly.once.source.support=disabled\n\
                 emit.offset-syncs.enabled=false\nemit.checkpoints.enabled=false";
    let mirror = setup.mirror(lines);
    until("the position is stored", || setup.status(topic)["state"] == "mirroring");
    stop(mirror);
    source.write(topic, 0, 10..20);
    let _mirror = setup.mirror(lines);
    target.await_numbers(topic, 0, 10..20);
    source.write(topic, 0, 20..30);
    assert_eq!(target.await_numbers(topic, 0, 10..30)[19].offset, 19, "no transaction marker takes an offset");
    assert_eq!(source.partitions(&setup.name("mm2-offset-syncs.{b}.internal")), 0);
    assert_eq!(target.partitions(&setup.name("{a}.checkpoints.internal")), 0);
}

fn seek_copies_exactly_the_chosen_records_again(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    source.create(topic, 1, &[]);
    source.write(topic, 0, 0..20);
    let mirror = setup.mirror("session.timeout.ms=1000");
    setup.await_equal();
    setup.on_both(&["seek", copy, "--offset", "21"]).fails_with("from 0 to 20");
    setup.on_both(&["seek", copy, "--offset", "15"]).success();
    target.await_numbers(copy, 0, (0..20).chain(15..20));
    stop(mirror);
    setup.on_both(&["seek", copy, "--offset", "earliest"]).success();
    let _mirror = setup.mirror("");
    target.await_numbers(copy, 0, (0..20).chain(15..20).chain(0..20));
    setup.await_equal();
}

fn flags_relay_into_a_topic_that_exists(setup: &Setup) {
    let Setup { source, target, topic, copy, .. } = setup;
    for name in [topic.clone(), format!("{topic}-new")] {
        source.create(&name, 1, &[]);
        source.write(&name, 0, 0..10);
    }
    target.create(copy, 1, &[]);
    target.write(copy, 0, 100..103);
    let run = |from: &Cluster, to: &Cluster, topics: &str, more: &[&str]| {
        start(&[&["mirror", "run", "--from", &from.address, "--to", &to.address, "--topics", topics], more].concat())
    };
    let _mirror = run(source, target, &setup.name("{t}.*"), &["--prefix", &setup.name("{a}.")]);
    target.await_numbers(copy, 0, (100..103).chain(0..10));
    target.await_numbers(&format!("{copy}-new"), 0, 0..10);
    setup.await_equal();
    let mode = if block_on(target.admin.describe_mirrors(&[])).is_ok() { "exact" } else { "relay" };
    until("the new topic has its mode", || setup.status(&format!("{copy}-new"))["mode"] == mode);
    assert_eq!(setup.status(copy)["mode"], "relay");
    run(target, source, copy, &["--mode", "relay"]).await_text("it is a copy from the target");
}
