//! `mirror adopt` on topics that are prepared as a crashed MirrorMaker 2 leaves them. `apache` adopts a real one.

use serde_json::json;
use tidemark_client::ProducerRecord;

use super::{
    cluster::{number_of, numbered},
    formats::partition_key,
    setup::{Setup, stop, tidemark},
};
use crate::program::parsed;

/// The source has 100 records, the copy has `copied` of them, and the stored offset says 20.
fn crashed(copied: impl Iterator<Item = usize>) -> Setup {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 1, &[]);
    source.write("t", 0, 0..100);
    tidemark(&["mirror", "adopt", &setup.file("")]).fails_with("no topic mm2-offsets.a-t.internal");
    target.create(copy, 1, &[]);
    let records = source.records("t", 0);
    target.send(
        copied.map(|index| numbered(copy, 0, number_of(&records[index])).timestamp_ms(records[index].timestamp_ms)),
    );
    target.create("mm2-offsets.a-t.internal", 3, &[]);
    let key = json!(["MirrorSourceConnector", { "cluster": "a-t", "partition": 0, "topic": "t" }]);
    target.send([ProducerRecord::new("mm2-offsets.a-t.internal").key(key.to_string()).value(r#"{"offset":19}"#)]);
    setup
}

#[test]
fn adopt_continues_after_the_last_copied_record_and_not_at_the_stored_offset() {
    // An earlier restart of MirrorMaker 2 has left duplicates, so only its offset sync relates the two logs.
    let copied = || (0..30).chain(20..65);
    let setup = crashed(copied());
    let syncs = "mm2-offset-syncs.b-t.internal";
    setup.source.create(syncs, 1, &[]);
    let value = [20_i64, 30].map(i64::to_be_bytes).concat();
    setup.source.send([ProducerRecord::new(syncs).key(partition_key("t", 0)).value(value)]);
    let mirror = setup.mirror("");
    mirror.await_text("tidemark mirror adopt");
    stop(mirror);

    let run = |verb| tidemark(&["mirror", verb, &setup.file(""), "--json"]).success();
    assert_eq!(parsed(&run("plan"))["topics"][0]["action"], "adopt");
    let adopted = parsed(&run("adopt"));
    assert_eq!((&adopted["stored_offset"], &adopted["next_offset"]), (&json!(20), &json!(65)));
    assert_eq!(run("adopt"), "");
    let _mirror = setup.mirror("");
    setup.target.await_numbers(&setup.copy, 0, copied().map(|index| index as i64).chain(65..100));
    setup.commit_and_await("t", 20, 30);
    assert_eq!(setup.await_equal()["offsets"], 35);
}

#[test]
fn adopt_does_not_guess_when_the_copy_has_other_records() {
    let setup = crashed(0..20);
    setup.target.write(&setup.copy, 0, 500..501);
    tidemark(&["mirror", "adopt", &setup.file("")]).fails_with("offset 20 of a-t.t-0 is not in the source");
    let adopted = tidemark(&["mirror", "adopt", &setup.file(""), "--trust-stored-offsets", "--json"]).success();
    assert_eq!(parsed(&adopted)["next_offset"], 20);
}
