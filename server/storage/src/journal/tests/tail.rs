//! What a torn tail is known to have held.

use super::*;
use crate::journal::tail::TornRecords;

const WRITER: ReplicaId = ReplicaId(7);
const IDLE: ReplicaId = ReplicaId(8);
const VOTE: Record<'_> = Record::Vote { replica: IDLE, term: 3, node: 2, committed: false };

/// Flips the bits of `mask` in these bytes of the stream.
fn damaged(disk: &SimDisk, bytes: std::ops::Range<u64>, mask: u8) -> Recovery {
    let left = disk.process_killed();
    bytes.for_each(|at| left.corrupt(&journal_files(disk)[0], 64 + at as usize, mask));
    open(&left).unwrap()
}

#[test]
fn a_flipped_bit_hides_no_record() {
    let disk = fresh();
    let journal = open(&disk).unwrap().start(1, SALT).unwrap();
    journal.append(&VOTE, None).unwrap();
    // The last three bytes pad the record.
    for at in 0..append_entry(&journal, 0).unwrap().0 - 3 {
        let recovery = damaged(&disk, at..at + 1, 1 << (at % 8));
        assert_eq!(recovery.tail().of(WRITER), TornRecords { last: Some((1, 0)), ..Default::default() }, "{at}");
        assert_eq!(
            recovery.tail().of(IDLE),
            TornRecords { vote: (at < 72).then_some((3, 2, false)), ..Default::default() }
        );
    }
}

#[test]
fn a_destroyed_header_may_have_been_any_record_that_the_mark_does_not_exclude() {
    let (disk, metadata) = (fresh(), ReplicaId(1));
    let journal = open(&disk).unwrap().start(1, SALT).unwrap();
    journal.mark_records_of(metadata);
    let ends =
        [append_entry(&journal, 0), journal.append(&VOTE, None), append_entry(&journal, 1)].map(|end| end.unwrap().0);
    journal.close().unwrap();
    let unknown = |disk, at, replica| {
        let torn = damaged(disk, at..at + 72, 0xff).tail().of(replica);
        (torn.has_unknown_frames, torn.has_unknown_votes)
    };
    assert_eq!([IDLE, metadata].map(|replica| unknown(&disk, ends[1], replica)), [(true, false), (false, false)]);
    assert_eq!([IDLE, metadata].map(|replica| unknown(&disk, ends[0], replica)), [(true, true); 2]);

    // An older release writes no mark.
    let later = open(&disk).unwrap().start(2, SALT).unwrap();
    let [end, _] = [2, 3].map(|index| append_entry(&later, index).unwrap().0);
    assert_eq!(unknown(&disk, end, metadata), (true, true));
}

#[test]
fn a_torn_write_to_a_new_or_reused_file_concerns_no_other_replica() {
    let (mut torn, mut unsynced) = (0, 0);
    for seed in 0..600 {
        let disk = fresh();
        let (_, _, next) = run(&disk, seed % 60);
        let journal = open(&disk).unwrap().start(9, SALT).unwrap();
        append_entry(&journal, next).unwrap();
        let recovery = open(&disk.power_cut(seed)).unwrap();
        assert_eq!(recovery.tail().of(IDLE), TornRecords::default(), "seed {seed}");
        torn += usize::from(recovery.torn().is_some());
        unsynced += usize::from(recovery.torn().is_some() && recovery.tail().of(WRITER).last.is_none());
    }
    assert!(0 < unsynced && unsynced < torn, "{unsynced} of {torn}");
}
