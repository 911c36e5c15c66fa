//! Both modes on either side of a link on which one batch takes longer than every timeout. The timeouts are a fifteenth
//! of their defaults, and the link is thirty times as fast as the one in `benches/mirror_link.rs`.

use std::{thread, time::Duration};

use harness::{
    Broker, BrokerOptions, Process, eventually,
    rig::{LinkShape, SlowLink},
    transactions::{latest, produce},
    until,
    wait::TIMEOUT,
};
use tempfile::TempDir;
use tidemark_record::BatchBuilder;

use super::pair::{cli, start};
use crate::program::BINARY;

const SLOW: LinkShape = LinkShape { bits_per_second: 1.5e6, round_trip: Duration::from_millis(20) };

#[derive(Debug, Clone, Copy, PartialEq)]
enum Beside {
    Source,
    Target,
}

/// Two brokers, of which one is behind the link.
struct Site {
    edge: Broker,
    core: Broker,
    link: SlowLink,
    beside: Beside,
    dir: TempDir,
}

impl Site {
    fn start(beside: Beside, transaction_timeout_max_ms: &str) -> Self {
        let link = SlowLink::start();
        let options = BrokerOptions::new(BINARY)
            .set("log.retention.ms", "-1")
            .set("transaction.state.log.num.partitions", "1")
            .set("transaction.max.timeout.ms", transaction_timeout_max_ms)
            .set("transaction.abort.timed.out.transaction.cleanup.interval.ms", "100");
        let far = options.clone().argument("--advertise").argument(&link.address().to_string()).start();
        link.set_target(far.kafka());
        let (edge, core) = if beside == Beside::Source { (options.start(), far) } else { (far, options.start()) };
        cli(&edge, "topic create a -p 1").success();
        cli(&core, "topic create copy.a -p 1").success();
        Self { edge, core, link, beside, dir: tempfile::tempdir().unwrap() }
    }

    /// Writes a batch with records of these sizes, and returns its size.
    fn write(&self, sizes: &[usize]) -> u64 {
        let mut batch = BatchBuilder::new();
        sizes.iter().for_each(|size| batch.append_plain(1_700_000_000_000, None, Some(&vec![7; *size])));
        let batch = batch.build().unwrap();
        assert_eq!(produce(&mut self.edge.connect(), "a", batch.clone()).0, 0);
        batch.len() as u64
    }

    fn mirror(&self, is_relay: bool) -> Process {
        let (from, to) = match self.beside {
            Beside::Source => (self.edge.kafka(), self.link.address()),
            Beside::Target => (self.link.address(), self.core.kafka()),
        };
        let (path, mut text) = (self.dir.path().join("settings"), "request.timeout.ms=2000\n".to_owned());
        if is_relay {
            text += &format!(
                "clusters=copy,b\ncopy.bootstrap.servers={from}\nb.bootstrap.servers={to}\ncopy->b.enabled=true\n\
                 emit.heartbeats.enabled=false\nb.producer.transaction.timeout.ms=4000\nsession.timeout.ms=2000\n"
            );
        }
        std::fs::write(&path, text).unwrap();
        let path = path.display();
        match is_relay {
            true => start(&format!("mirror run {path}")),
            false => start(&format!(
                "mirror run --from {from} --to {to} --from-config {path} --to-config {path} --topics a --prefix copy."
            )),
        }
    }

    /// Waits until the copy has at least this many committed offsets.
    fn await_offsets(&self, offsets: i64) {
        let mut core = self.core.connect();
        until("the records are copied", || latest(&mut core, "copy.a", true) >= offsets);
    }

    fn committed_records(&self) -> usize {
        cli(&self.core, "consume copy.a --read-committed").success().lines().count()
    }

    fn await_records(&self, records: usize) {
        self.link.set_shape(LinkShape::FAST);
        let all = || Some(self.committed_records()).filter(|count| *count >= records);
        assert_eq!(eventually("all records are committed", TIMEOUT, all), records);
    }
}

#[test]
fn both_modes_on_either_side_send_the_backlog_once() {
    let copy = |is_relay, beside| {
        let site = Site::start(beside, "900000");
        let backlog = site.write(&[1_000_000]) + (0..10).map(|_| site.write(&[20_000; 2])).sum::<u64>();
        site.link.set_shape(SLOW);
        let (before, _mirror) = (site.link.carried_bytes(), site.mirror(is_relay));
        site.await_offsets(21);
        let carried = site.link.carried_bytes() - before;
        assert!(carried < backlog * 12 / 10, "relay: {is_relay}, beside {beside:?}: {carried} bytes for {backlog}");
        site.await_records(21);
    };
    thread::scope(|scope| {
        for (is_relay, beside) in
            [false, true].into_iter().flat_map(|one| [(one, Beside::Source), (one, Beside::Target)])
        {
            scope.spawn(move || copy(is_relay, beside));
        }
    });
}

#[test]
fn a_slow_write_keeps_its_flow_and_is_split_if_no_transaction_may_last_long_enough() {
    let site = Site::start(Beside::Source, "4000");
    let older = site.mirror(true);
    older.await_text("relaying the topic");
    let newer = site.mirror(true);
    older.await_text("on standby");
    site.link.set_shape(SLOW);
    site.write(&[50_000; 11]);
    site.await_offsets(11);
    assert!(!newer.printed().contains("on standby"), "{}", newer.printed());
    drop(older);
    site.write(&[50_000; 19]);
    until("the first part is committed", || site.committed_records() > 11);
    site.await_records(30);
}

#[test]
fn a_link_that_drops_everything_within_a_batch_is_noticed() {
    let copy = |is_relay, beside| {
        let site = Site::start(beside, "900000");
        site.write(&[if is_relay && beside == Beside::Source { 200_000 } else { 1_000_000 }]);
        site.link.set_shape(SLOW);
        let (before, _mirror) = (site.link.carried_bytes(), site.mirror(is_relay));
        until("the batch is on its way", || site.link.carried_bytes() > before + 80_000);
        site.link.strand_connections();
        site.await_records(1);
    };
    thread::scope(|scope| {
        for (is_relay, beside) in [(false, Beside::Source), (false, Beside::Target), (true, Beside::Source)] {
            scope.spawn(move || copy(is_relay, beside));
        }
        strand_many_requests();
    });
}

/// Relay mode copies each record once although it loses more responses than a broker recognises as repeated.
fn strand_many_requests() {
    let site = Site::start(Beside::Source, "900000");
    (0..300).for_each(|_| _ = site.write(&[5000]));
    let (mirror, mut core) = (site.mirror(true), site.core.connect());
    // The link becomes long only after the start, which has many round trips.
    mirror.await_text("the flow is running");
    site.link.set_shape(LinkShape { bits_per_second: 8e6, round_trip: Duration::from_millis(120) });
    until("many requests are in flight", || latest(&mut core, "copy.a", false) > 100);
    site.link.strand_connections();
    site.await_records(300);
}
