//! `tidemark group` as a person uses it.

use harness::wait::{TIMEOUT, eventually};

use super::{
    broker_with,
    consumer::{Member, await_shares, write},
};
use crate::program::{CommandOutput, tidemark};

#[test]
fn a_group_is_seen_reset_and_deleted() {
    let broker = broker_with("t", 2);
    let bootstrap = broker.kafka().to_string();
    assert!(tidemark(&broker, &["group", "list"]).err.contains("no groups"));
    write(&bootstrap, "t", (0..20).map(|n| n % 2));
    let member = Member::join(&bootstrap, "readers", "t", true, &[("client.id", "someone")]);
    await_shares(&[&member], &[2]);
    let described = eventually("all records are read", TIMEOUT, || {
        let described = tidemark(&broker, &["group", "describe", "readers", "--json"]).success();
        let described: serde_json::Value = serde_json::from_str(&described).unwrap();
        let partitions = described["partitions"].as_array().unwrap();
        let all_read = |one: &serde_json::Value| one["offset"] == 10 && one["lag"] == 0 && one["end"] == 10;
        (partitions.len() == 2 && partitions.iter().all(all_read)).then_some(described)
    });
    assert_eq!((&described["state"], &described["protocol"]), (&"Stable".into(), &"range".into()));
    let reader = &described["members"][0];
    assert_eq!((&reader["client_id"], &reader["host"]), (&"someone".into(), &"127.0.0.1".into()));
    assert_eq!(reader["partitions"].as_array().unwrap().len(), 2);
    assert_eq!(described["partitions"][1]["member"], reader["id"]);
    let table = tidemark(&broker, &["group", "describe", "readers"]).success();
    assert!(table.starts_with("group readers: Stable, range, members 1, coordinator "), "{table}");
    assert!(table.contains("  t      1          10      10   0    someone-"), "{table}");
    assert!(tidemark(&broker, &["group", "list"]).success().contains("readers  Stable  consumer"));
    let listed: serde_json::Value =
        serde_json::from_str(&tidemark(&broker, &["group", "list", "--json"]).success()).unwrap();
    assert_eq!((&listed["group"], &listed["state"]), (&"readers".into(), &"Stable".into()), "{listed}");
    let refused = tidemark(&broker, &["group", "reset", "readers", "--to", "earliest", "--yes"]).error();
    assert!(refused.contains("group readers has a member") && refused.contains("stop its consumer"), "{refused}");
    assert!(tidemark(&broker, &["group", "delete", "readers"]).error().contains("NON_EMPTY_GROUP"));
    member.leave();

    let CommandOutput { out: shown, err: hint, .. } =
        tidemark(&broker, &["group", "reset", "readers", "--to", "earliest"]);
    assert_eq!(shown, "TOPIC  PARTITION  FROM  TO\nt      0          10    0\nt      1          10    0\n");
    assert!(hint.contains("add --yes"), "{hint}");
    let hint = tidemark(&broker, &["group", "reset", "readers", "--to", "1790000000"]).err;
    assert!(hint.contains("a time is written @1790000000"), "{hint}");
    let plan = tidemark(&broker, &["group", "reset", "readers", "--to", "4", "-t", "t", "-p", "1", "--json"]).success();
    assert_eq!(plan, "{\"topic\":\"t\",\"partition\":1,\"from\":10,\"to\":4,\"done\":false}\n", "nothing was changed");
    tidemark(&broker, &["group", "reset", "readers", "--to", "4", "-t", "t", "-p", "1", "--yes"]).success();
    let table = tidemark(&broker, &["group", "describe", "readers"]).success();
    assert!(
        table.starts_with("group readers: Empty, members 0") && table.contains("t      1          4       10   6    -"),
        "{table}"
    );
    tidemark(&broker, &["group", "reset", "readers", "--to", "-1h", "--yes"]).success();
    tidemark(&broker, &["group", "reset", "fresh", "--to", "99", "--topic", "t", "--yes"]).success();
    let both = tidemark(&broker, &["group", "describe", "readers", "fresh", "--json"]).success();
    let offsets: Vec<_> = both
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["partitions"][0]["offset"].clone())
        .collect();
    assert_eq!(offsets, [0, 10], "an hour ago is before the first record, and 99 is behind the last");

    assert_eq!(tidemark(&broker, &["group", "delete", "readers"]).success(), "group readers deleted\n");
    let deleted = tidemark(&broker, &["group", "delete", "fresh", "--json"]).success();
    assert_eq!(deleted, "{\"group\":\"fresh\",\"deleted\":true}\n");
    let gone = tidemark(&broker, &["group", "describe", "readers"]).error();
    assert!(gone.contains("GROUP_ID_NOT_FOUND") && gone.contains("`tidemark group list`"), "{gone}");
    assert!(tidemark(&broker, &["group", "reset", "readers", "--to", "latest"]).error().contains("name a topic"));
    assert!(tidemark(&broker, &["group", "reset", "x", "--to", "latest", "-t", "nope"]).error().contains("nope"));
}
