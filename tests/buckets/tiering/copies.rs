//! Mirrored copies and their sources are tiered like other topics.

use harness::requests::delete_records;

use super::setup::*;
use crate::edge::sites::{core, invite, join, site};

#[test]
fn a_copy_keeps_its_history_across_the_replacement_of_its_edge() {
    let bucket = Bucket::new();
    let core = tiered(core(""), &bucket).start();
    let edge = join(&core, "plant", "");
    for number in 0..3 {
        write(&edge, "cold", number..number + 1);
        await_copy(&core, "plant.cold", number as i64, number as i64 + 1);
    }
    drop(edge);
    let core = core.restart();
    let edge = site(&format!("--join {}", invite(&core, "plant --replace"))).start();
    for number in 3..6 {
        write(&edge, "cold", number..number + 1);
        await_copy(&core, "plant.cold", number as i64, number as i64 + 1);
    }
    assert_has(&core.restart(), "plant.cold", 0..6);
}

#[test]
fn a_gap_stays_a_gap_and_a_mirror_reads_its_source_from_the_store() {
    let bucket = Bucket::new();
    let [source, target] = [(); 2].map(|()| tiered(broker(), &bucket).start());
    let ends = format!("--from {} --to {} --topics cold --prefix a.", source.kafka(), target.kafka());
    let mirror_until = |local_start, end| {
        let _mirror = crate::program::start(&format!("mirror run {ends}"));
        await_copy(&target, "a.cold", local_start, end);
    };
    write_cold(&source, 0..2);
    mirror_until(0, 2);
    [2..5, 5..7].into_iter().for_each(|numbers| write_cold(&source, numbers));
    delete_records(&mut source.connect(), "cold", 5);
    mirror_until(2, 7);
    write_cold(&source, 7..8);
    mirror_until(7, 8);
    let read = cli(&target, "consume a.cold");
    assert_eq!(read.out, lines(0..2) + &lines(5..8));
    assert!(read.err.contains("gap"), "{}", read.err);
}
