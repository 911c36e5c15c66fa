//! Producers, groups and queues continue after a restore.

use std::time::Duration;

use harness::files::{files, flip};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer},
};

use super::setup::*;

const PATIENCE: Duration = Duration::from_secs(60);

/// Lets a mistyped retention remove the first 300 records, and corrects it.
fn shorten(broker: &Broker) {
    cli(broker, "topic config set orders retention.ms=365").success();
    await_start(broker, "orders", 300);
    cli(broker, "topic config set orders retention.ms=-1").success();
}

/// Writes the record `300` in a transaction that stays open.
fn begin_transaction(broker: &Broker) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.kafka().to_string()).set("transactional.id", "t");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<str, _>::to("orders").payload("300")).unwrap();
    producer.flush(PATIENCE).unwrap();
    producer
}

#[test]
fn a_transaction_that_spans_a_restore_ends_as_its_producer_is_told() {
    for commits in [true, false] {
        let broker = with_orders(forever(broker()).set("transaction.state.log.num.partitions", "1"), "");
        shorten(&broker);
        let producer = begin_transaction(&broker);
        cli(&broker, "topic restore orders --replace --yes").success();
        if commits { producer.commit_transaction(PATIENCE) } else { producer.abort_transaction(PATIENCE) }.unwrap();
        until("the marker is written", || offset(&broker, "orders", -1) == 302);
        assert_has(&broker, "orders --read-committed", 0..300 + usize::from(commits));
    }
}

#[test]
fn a_queue_gets_the_records_that_it_has_missed_and_a_group_is_named() {
    let broker = with_orders(forever(broker()), "");
    assert_has(&broker, "orders --group billing --max 100", 0..100);
    assert_has(&broker, "orders --queue workers --from earliest --max 5", 0..5);
    shorten(&broker);
    write(&broker, "orders", 300..310);
    assert_has(&broker, "orders --group billing --max 10 --allow-missed", 300..310);
    assert_has(&broker, "orders --queue workers --max 10", 300..310);
    says(
        &broker,
        "topic restore orders --replace --yes",
        "\"billing\" may have skipped records of orders, because it was at partition:offset 0:100",
    );
    assert_has(&broker, "orders --queue workers --max 5", 5..10);
}

#[test]
fn a_restore_with_gaps_warns_of_the_transactions() {
    let broker = with_orders(forever(broker()).set("transaction.state.log.num.partitions", "1"), "");
    let producer = begin_transaction(&broker);
    producer.abort_transaction(PATIENCE).unwrap();
    let dir = tempfile::tempdir().unwrap();
    cli(&broker, "topic delete recent").success();
    cli(&broker, &format!("backup create {}", dir.path().display())).success();
    flip(&files(&dir.path().join("data"), "log")[0], 1000);
    let restore = format!("topic restore orders --from {} --as rest --yes --force", dir.path().display());
    says(&broker, &restore, "aborted records may be visible");
}
