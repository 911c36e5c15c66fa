//! A round of corrections sees exactly the records that its follower has read. The test takes the follower's steps itself, so
//! that a record arrives just before a round.

use std::{collections::BTreeSet, sync::Arc};

use harness::{block_on, wait::TIMEOUT};
use tidemark_client::{Event, TopicReaderConfig};
use tidemark_query::{Clauses, Follower, Query, RecordFilter};
use tidemark_table::Corrected;

use super::{
    corrections::{NAMED, minutes},
    setup::{run, write},
};
use crate::program;

#[test]
fn no_row_counts_from_a_reading_that_the_follower_will_refuse() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    let send = |minute: i64| write(&broker, "t", &minutes("a", minute..minute + 1));
    let clauses = Clauses::from_fn(|name| match name {
        "window" => Some("10m"),
        "grace" => Some("10ms"),
        "late" => Some("correct"),
        "select" => Some("INCREASE(value.kwh) AS kwh"),
        _ => None,
    });
    send(0);
    send(150);
    let story = async {
        let client = broker.client().await;
        let query = Arc::new(Query::from_clauses(clauses).unwrap()).for_topics(&client, &["t".into()]).await.unwrap();
        let config = TopicReaderConfig { follows: true, ..TopicReaderConfig::default() };
        let follower = Follower::open(client.clone(), "t", config.clone(), RecordFilter::new(query, None)).await;
        let mut corrected = Corrected::new(client.clone(), follower.unwrap(), &config, None, BTreeSet::new());
        let mut rows: Vec<Event> = Vec::new();
        while rows.len() < 2 {
            corrected.step(&mut rows).await.unwrap();
        }

        assert!(matches!(client.admin().delete_records(&[("t", 0, 1)]).await[0].2, Ok(1)));
        send(90);
        while !(corrected.follower.has_due_corrections() && corrected.follower.is_caught_up()) {
            corrected.follower.step(&mut rows).await.unwrap();
        }
        send(60);
        while corrected.follower.left_out()[0] < 2 && rows.len() == 2 {
            corrected.step(&mut rows).await.unwrap();
        }
        rows
    };
    let rows = block_on(async { tokio::time::timeout(TIMEOUT, story).await }).unwrap();
    assert_eq!(rows.len(), 2, "{rows:?}");
}
