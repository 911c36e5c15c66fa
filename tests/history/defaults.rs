//! The defaults that keep records belong to the cluster.

use super::setup::*;
use crate::{edge::sites::await_output, operations::setup::Backups};

fn at_level_2(options: BrokerOptions) -> BrokerOptions {
    options.environment("TIDEMARK_TEST_LEVEL", "2")
}

#[test]
fn a_silent_or_shorter_file_deletes_nothing_until_all_that_name_a_value_agree() {
    let mut three = ThreeBrokers::start_with(|id, options| match id {
        1 => forever(eager(options)),
        2 => eager(options),
        _ => eager(options).set("log.retention.hours", "1"),
    });
    cli(three.broker(1), "topic create orders").success();
    write_old(three.broker(three.leader("orders")), "orders", 0..300);
    for id in [2, 3] {
        cli(three.broker(1), &format!("partition move orders --to {id}")).success();
        await_retention(three.broker(id), id);
        assert_has(three.broker(id), "orders", 0..300);
    }
    await_problem(three.broker(2), "log.retention.ms (broker 2: not set; broker 1: -1; broker 3: 3600000)");
    three.stop(1);
    three.change(1, |options| options.set("log.retention.ms", "3600000"));
    three.start_again(&[1]);
    await_start(three.broker(3), "orders", 300);
    assert!(!format!("{:?}", cli(three.broker(3), "cluster status --check")).contains("differ"));
    says(three.broker(2), "topic restore orders --yes", "gets retention.ms=-1");
    assert_has(three.broker(2), "orders", 0..300);
}

#[test]
fn the_check_names_the_broker_without_an_authorizer_at_both_levels() {
    for level in ["2", "3"] {
        let three = ThreeBrokers::start_with(|id, options| match options.environment("TIDEMARK_TEST_LEVEL", level) {
            options if id == 3 => options.set("default.replication.factor", "3"),
            options => forever(options)
                .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
                .set("super.users", "User:ANONYMOUS"),
        });
        await_problem(three.broker(1), "authorizer.class.name (broker 3: not set; brokers 1, 2: ");
        await_problem(three.broker(1), "default.replication.factor (brokers 1, 2: 1; broker 3: 3)");
        cli(three.broker(1), "topic create orders").success();
        for line in ["cluster balance --yes", "partition move orders --to 3"] {
            let moved = cli(three.broker(1), line);
            let is_refused = moved.code == Some(1) && moved.err.contains("differ in log.retention.ms");
            assert_eq!(is_refused, level == "2", "{moved:?}");
        }
    }
}

#[test]
fn a_long_retention_outlasts_its_line_and_an_explicit_value_acts() {
    let dir = tempfile::tempdir().unwrap();
    with_orders(at_level_2(forever(broker())).data(dir.path()), "").kill();
    let mut upgraded = forever(broker()).data(dir.path()).start();
    cli(&upgraded, "topic restore orders").fails_with("cluster upgrade");
    cli(&upgraded, "cluster upgrade").success();
    upgraded.kill();
    let broker = broker().data(dir.path()).start();
    await_output(&broker, "cluster config get retention.ms --json", r#""value":"-1","source":"kept""#);
    says(&broker, "cluster config set retention.ms=7d --dry-run", "topic orders loses 300 records (365 days old)");
    says(&broker, "cluster config set retention.ms=400d", "log.retention.ms=34560000000");
    cli(&broker, "cluster config set retension.ms=1d").fails_with("no default retension.ms");
    assert_keeps(&broker, "orders", 0..300);
    says(&broker, "cluster config set retention.ms=30d", "loses 300 records");
    await_start(&broker, "orders", 300);
    for _ in 0..2 {
        says(&broker, "cluster config unset retention.ms", "log.retention.ms=-1");
    }
}

#[test]
fn a_backup_has_the_defaults_and_shorter_ones_do_not_replace_them() {
    for old in [broker(), at_level_2(broker())] {
        let backups = Backups::of(&with_orders(forever(old), ""));
        for (new, note) in [
            (broker(), "defaults of the backup: log.retention.ms=-1"),
            (broker().set("log.retention.hours", "168"), "orders: retention.ms=-1"),
        ] {
            let new = new.start();
            says(&new, &format!("backup restore {}", backups.path().display()), note);
            cli(&new, "backup confirm").success();
            assert_keeps(&new, "orders", 0..300);
        }
    }
}

#[test]
fn confirm_counts_what_it_deletes_and_can_be_undone() {
    let backups = Backups::of(&with_orders(crate::program::broker(), "--config retention.ms=30d"));
    let new = broker().start();
    backups.run(&new, "restore").success();
    says(&new, "backup confirm --dry-run", "topic orders loses 300 records (365 days old)");
    assert_keeps(&new, "orders", 0..300);
    says(&new, "backup confirm", "topic restore orders");
    await_start(&new, "orders", 300);
    says(&new, "topic restore orders --yes", "300 records");
}

#[test]
fn an_upgrade_refuses_to_shorten_the_retention_of_a_silent_broker() {
    let mut three = ThreeBrokers::start_with(|id, options| match at_level_2(options) {
        options if id == 3 => options,
        options => options.set("log.retention.hours", "1"),
    });
    for id in 1..=3 {
        three.stop(id);
        three.change(id, |options| options.environment("TIDEMARK_TEST_LEVEL", "3"));
        three.start_again(&[id]);
    }
    await_problem(three.broker(1), "would follow the others and keep less");
    cli(three.broker(1), "cluster upgrade").fails_with("the new level would delete records");
    three.stop(3);
    cli(three.broker(1), "cluster upgrade").fails_with("broker 3 does not answer, and at the new level it may");
    cli(three.broker(1), "cluster config set retention.ms=7d").success();
    says(three.broker(1), "cluster upgrade", "rose from 2 to 3");
}

#[test]
fn the_removal_of_the_only_broker_with_a_long_retention_deletes_nothing() {
    let mut three = ThreeBrokers::start_with(|id, options| match id {
        3 => forever(eager(options)),
        _ => eager(options).set("log.retention.hours", "1"),
    });
    cli(three.broker(1), "topic create orders").success();
    cli(three.broker(1), "partition move orders --to 1").success();
    write_old(three.broker(1), "orders", 0..300);
    three.stop(3);
    until("the broker is removed", || cli(three.broker(1), "cluster remove 3").code == Some(0));
    await_problem(three.broker(1), "the cluster keeps \"-1\" from a former broker");
    three.stop(2);
    three.change(2, |options| options.set("log.retention.hours", "2"));
    three.start_again(&[2]);
    await_problem(three.broker(1), "broker 2: 7200000");
    assert_keeps(three.broker(1), "orders", 0..300);
    says(three.broker(1), "cluster config set retention.ms=1h", "loses 300 records");
    assert!(!format!("{:?}", cli(three.broker(1), "cluster status --check")).contains("differing-setting"));
}

#[test]
fn one_file_keeps_more_but_changes_no_timestamps_and_the_check_names_it() {
    let three = ThreeBrokers::start_with(|id, options| match id {
        3 => forever(options).set("log.message.timestamp.type", "LogAppendTime"),
        _ => options.set("log.cleanup.policy", "compact"),
    });
    await_problem(three.broker(1), "log.retention.ms (brokers 1, 2: not set; broker 3: -1)");
    await_problem(three.broker(1), "broker 3: LogAppendTime), so the cluster uses \"CreateTime\"");
    says(three.broker(3), "cluster config get cleanup.policy", "log.cleanup.policy=compact ");
}
