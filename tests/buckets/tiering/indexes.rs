//! A question about a tiered topic downloads only the slices that can answer it.

use super::setup::*;
use crate::{mqtt::setup::metric, program::tidemark_with};

#[test]
fn a_time_or_a_key_costs_its_own_slices_even_on_a_broker_without_local_indexes() {
    let bucket = Bucket::new();
    let mut broker = tiered(broker().http(), &bucket).start();
    cli(&broker, "topic create cold -c tidemark.payload.time=value.at").success();
    let line = |key: &str, at: i64| format!("{key}:{{\"at\":{},\"pad\":\"{at:0900}\"}}\n", 1_700_000_000 + at);
    for slice in 0..8 {
        let mut lines: String = (0..200).map(|n| line("usual", slice * 1000 + n)).collect();
        lines.extend((slice == 5).then(|| line("late", 1001)));
        tidemark_with(&broker, &["produce", "cold", "-k", ":"], &lines).success();
        await_cold(&broker, "cold");
    }
    let stored: u64 = slices(&bucket).values().sum();
    for (question, rows) in [("--from @1700001000 --to @1700001002", 3), ("--where key='late'", 1)] {
        broker.kill();
        for suffix in [".times", ".keys"] {
            harness::files::files(&broker.data().join("cold-0"), suffix)
                .iter()
                .for_each(|file| std::fs::remove_file(file).unwrap());
        }
        broker = broker.restart_in_place();
        assert_eq!(cli(&broker, &format!("export cold --format ndjson {question}")).success().lines().count(), rows);
        let downloaded = metric(&broker, "store_downloaded_bytes_total");
        assert!(downloaded > 0 && downloaded < stored * 3 / 8, "{question}: {downloaded} of {stored}");
    }
}
