//! Retention by size. It runs asynchronously, so the test waits for the result on both brokers.

use harness::until;

use super::{
    list_offsets::request,
    producing::{append, batch, create},
};
use crate::peer::Peer;

const EARLIEST: i64 = -2;

/// A topic that may keep nothing loses the records of its active segment, too; one that may keep a byte keeps that
/// segment.
pub fn run(peer: &mut Peer) {
    for (topic, retention_bytes) in [("keeps-one", "1"), ("keeps-nothing", "0")] {
        create(peer, topic, 1, &[("retention.bytes", retention_bytes), ("retention.ms", "-1")]);
        append(peer, topic, batch(5));
    }
    let mut earliest = |topic| {
        let request = request(peer, topic, EARLIEST, -1);
        peer.prepare(&request, 7).topics[0].partitions[0].offset
    };
    until("all records go", || earliest("keeps-nothing") == 5);
    assert_eq!(earliest("keeps-one"), 0);
}
