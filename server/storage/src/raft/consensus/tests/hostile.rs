//! Malformed requests are rejected and do not affect the Raft group.

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_record::HEADER_LEN;

use super::{cluster::*, *};
use crate::{
    os::random::Random,
    raft::{
        ServeError,
        consensus::{
            config::Vote,
            message::{self, Fields, Head, Kind},
        },
    },
};

fn head(kind: Kind, to: NodeId) -> Head {
    Head { key: KEY, kind, to }
}

fn vote_request(term: u64, from: NodeId) -> Bytes {
    let request = openraft::raft::VoteRequest::new(Vote::new(term, from), None);
    Bytes::from(message::vote(head(Kind::Vote, node(1)), &request).concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_requests_change_nothing() {
    let cluster = Cluster::of(1).await;
    cluster.write_somewhere(0).await;
    let broker = &cluster.running[&1];
    let (term, other) = (broker.replica.role().epoch(), NodeId::new(2, 1));
    let refused = |body: Bytes| {
        broker.groups.serve(other, body).now_or_never().expect("the request is validated at once").unwrap_err()
    };
    assert!(matches!(refused(vote_request(u64::MAX, other)), ServeError::Malformed(_)));
    assert!(matches!(refused(vote_request(1 << 31, other)), ServeError::Malformed(_)));
    assert!(
        matches!(refused(vote_request(9, NodeId::new(3, 1))), ServeError::Malformed(_)),
        "the sender impersonates another member"
    );
    let whole = vote_request(9, other);
    for len in 0..whole.len() {
        assert!(matches!(refused(whole.slice(..len)), ServeError::Malformed(_)), "{len} bytes");
    }
    assert!(matches!(refused(Bytes::from([&whole[..], b"x"].concat())), ServeError::Malformed(_)));
    let mut elsewhere = whole.to_vec();
    elsewhere[28] ^= 1;
    assert_eq!(refused(Bytes::from(elsewhere)), ServeError::NoSuchMember, "another incarnation");
    let mut topic = whole.to_vec();
    topic[0] ^= 1;
    assert_eq!(refused(Bytes::from(topic)), ServeError::NoSuchMember);

    // Send an append with too high a count, and frames with each byte corrupted in turn.
    let frames =
        broker.replica.with_log(|log| log.frames(2, 3, crate::log::FrameBytes::Whole(1 << 20))).unwrap().unwrap();
    let append = |count: u32, frame: &[u8]| {
        let request = openraft::raft::AppendEntriesRequest {
            vote: Vote::new_committed(20, other),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let mut body = message::append(head(Kind::Append, node(1)), request).0.concat();
        let at = body.len() - 4;
        body[at..].copy_from_slice(&count.to_be_bytes());
        body.extend_from_slice(frame);
        Bytes::from(body)
    };
    let frame = &frames[0].bytes;
    for count in [2, 1000, u32::MAX] {
        assert!(matches!(refused(append(count, frame)), ServeError::Malformed(_)), "{count} entries");
    }
    for at in (8..12).chain(16..frame.len()) {
        let mut bad = frame.to_vec();
        bad[at] ^= 0x40;
        let refused = refused(append(1, &bad));
        // A corrupt payload is blamed on the leader's log, and the connection stays usable.
        let of_the_log = matches!(refused, ServeError::DamagedFrame { index: 0 });
        assert!(of_the_log || at < HEADER_LEN && matches!(refused, ServeError::Malformed(_)), "byte {at}: {refused}");
    }
    // Replace a leader's blank entry with a valid frame of an unknown kind.
    let blank = broker.replica.with_log(|log| log.internal_frame(crate::log::InternalKind::Blank, b"", 1)).unwrap();
    let mut newer = blank.to_vec();
    newer[HEADER_LEN] = 99;
    let crc = crate::os::checksum::crc32c(&newer[21..]);
    newer[17..21].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(refused(append(1, &newer)), ServeError::UnknownFrame { index: 0 });
    let random = Random::seeded(1);
    for _ in 0..2000 {
        let bytes: Vec<u8> = (0..random.below(200)).map(|_| random.u64() as u8).collect();
        let mut body = whole[..29].to_vec();
        body[20] = random.below(9) as u8;
        body.extend(bytes);
        // Most of these are rejected. openraft handles any that happen to be well-formed.
        drop(broker.groups.serve(other, Bytes::from(body)).await);
    }
    assert!(Fields::new(&Bytes::from_static(&[0; 3])).number::<u64>().is_err());
    assert!(broker.replica.role().leads() && broker.replica.role().epoch() >= term);
    cluster.write_somewhere(1).await;
    assert_eq!(rounds(cluster.replica(1)), [0, 1]);
}
