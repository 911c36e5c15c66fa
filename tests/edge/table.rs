//! The compacted table in which both sides keep their state.

use futures_util::future::join_all;
use harness::block_on;
use tidemark_client::{CompactedTable, Rows};

use crate::program::{broker, cli};

#[test]
fn writers_of_one_table_lose_no_update_and_notice_a_new_topic() {
    let broker = broker().start();
    let create = || cli(&broker, "topic create t --config cleanup.policy=compact").success();
    create();
    block_on(async {
        let tables = join_all((0..3).map(async |_| CompactedTable::new(broker.client().await, "t", 0))).await;
        let increment =
            |rows: &Rows| vec![("n".to_owned(), Some(vec![rows.get("n").map_or(1, |count| count[0] + 1)].into()))];
        join_all(tables.iter().cycle().take(30).map(async |table| table.update(&mut { increment }).await.unwrap()))
            .await;
        tables[0].catch_up().await.unwrap();
        assert_eq!(tables[0].rows()["n"][0], 30);

        cli(&broker, "topic delete t").success();
        create();
        tables[1]
            .update(&mut |_| (0..40).map(|key| (key.to_string(), (key < 2).then(Default::default))).collect())
            .await
            .unwrap();
        tables[0].catch_up().await.unwrap();
        assert_eq!(tables[0].rows().keys().collect::<Vec<_>>(), ["0", "1"]);
    });
}
