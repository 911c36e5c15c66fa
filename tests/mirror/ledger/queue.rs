//! A queue as a way out. Its worker accepts most records, and the others must arrive as dead letters.

use std::collections::BTreeSet;

use harness::until;
use serde_json::{Value, json};

use super::{book::Book, readers::run, request::request, site::Door};

/// A queue only counts the offsets of a gap, so its reader learns their places from the mirror.
pub const QUEUE: &str = "a queue";

pub fn worker() -> impl FnMut(&Book, &Door) -> Option<()> {
    let (mut accepted, mut position) = (BTreeSet::new(), None);
    move |book, door| {
        if position.is_none() {
            run(door, "queue set q --isolation read_committed --max-attempts 3 --dead-letters dlq.q")
                .code
                .filter(|code| *code == 0)?;
        }
        let position = position.get_or_insert_with(|| "offset=earliest".to_owned());
        let post = |action: &str, body: Value| {
            request(
                door.http,
                &format!("POST /v1/groups/q/queues/{}/records:{action}", door.topic),
                &[],
                &body.to_string(),
            )
        };
        let received = post("receive", json!({"max": 1000, "wait": 200, "lock": "10s"}))?.json()?;
        let place = |record: &Value| (record["partition"].as_i64().unwrap(), record["offset"].as_i64().unwrap());
        let action_for = |record: &Value| match place(record).1 % 97 {
            1 => "reject",
            2 if record["delivery_count"] == 1 => "release",
            _ => "acknowledge",
        };
        for action in ["acknowledge", "release", "reject"] {
            let chosen: Vec<_> =
                received["records"].as_array()?.iter().filter(|record| action_for(record) == action).collect();
            assert_eq!(
                chosen.iter().find(|record| accepted.contains(&place(record))),
                None,
                "an accepted record has returned"
            );
            let processed = chosen.iter().filter(|_| action == "acknowledge");
            book.receive(QUEUE, |own| processed.clone().for_each(|record| own.add_json(record)));
            let status =
                post(action, json!({"receipts": chosen.iter().map(|record| &record["receipt"]).collect::<Vec<_>>()}))?
                    .status;
            accepted.extend(processed.filter(|_| status == 200).map(|record| place(record)));
        }
        let page =
            request(door.http, &format!("GET /v1/streams/dlq.q/records?limit=1000&{position}"), &[], "")?.json()?;
        for letter in page["records"].as_array()? {
            let headers = letter["headers"].as_array().unwrap();
            let number = |name| {
                headers.iter().find(|one| one["name"] == name).unwrap()["value"].as_str().unwrap().parse().unwrap()
            };
            book.receive(QUEUE, |own| {
                own.add(&letter["value"], (number("__dlq.errors.partition"), number("__dlq.errors.offset")))
            });
        }
        *position = format!("cursor={}", page["next_cursor"].as_str()?);
        Some(())
    }
}

pub fn await_all_counted(door: &Door) {
    until("every offset of the queue is accepted, dead or counted", || {
        run(door, "queue describe q --json").json()["partitions"].as_array().is_some_and(|partitions| {
            let sum = |one: &Value| {
                ["accepted", "dead", "skipped", "removed"].iter().filter_map(|name| one[name].as_i64()).sum::<i64>()
            };
            partitions.iter().all(|one| one["end_offset"] == sum(one))
        })
    });
}
