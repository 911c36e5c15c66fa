//! Avro records whose schemas come late or never.

use serde_json::json;

use super::setup::*;
use crate::{
    fleet::setup::{await_health, await_problem},
    mqtt::setup::power_cut,
    replay::{
        avro::{entry, write_avro},
        setup::feed,
    },
};

fn register(broker: &Broker, id: u8) {
    let key = json!({"keytype": "SCHEMA", "subject": "t-value", "version": id, "magic": 1});
    feed(broker, "produce _schemas -k |", &format!("{key}|{}", entry(id, "n", "int"))).success();
}

#[test]
fn only_its_own_partition_waits_for_a_schema_and_that_not_for_ever() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    register(&broker, 1);
    write_avro(&broker, "t", &[(1, 0), (2, 2), (1, 3)]);
    create(&broker, &bucket, "--schemas-topic _schemas");
    await_problem(&broker, "it waits up to 30s for the schema of offset 1");
    write_avro(&broker, "other.t", &[(1, 1)]);
    until("the other topic goes on", || numbers(&rows(&bucket)) == [0, 1]);
    register(&broker, 2);
    await_readings(&broker, &bucket, 0..4);

    write_avro(&broker, "t", &[(9, 4), (9, 5), (1, 6)]);
    until("the table gives up", || listed(&broker)["rows"] == 7);
    assert_eq!(rows(&bucket).iter().filter(|row| row["_value"].is_string()).count(), 2);
    let broker = power_cut(broker);
    await_remark(&broker, "2 of its records could not be decoded");
    await_health(&broker);
}
