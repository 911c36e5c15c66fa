//! Sends the R rows of docs/bad-input.md to the inter-broker port of a real process. After each row, the targeted
//! broker and one other must still acknowledge a record over their existing connections. `raft::consensus::tests`
//! covers R10 and R12.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
};

use harness::{until, wait::TIMEOUT};
use kafka_protocol::messages::MetadataRequest;
use tidemark_client::{Client, ClientConfig, Producer, ProducerConfig, ProducerRecord};

use super::peer_bytes::*;
use crate::brokers::ThreeBrokers;

/// The most memory that all hostile input together may cost.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

/// The expected outcome of a row.
enum Outcome {
    /// The connection is closed without a response, with this reason in the metric.
    Closed(&'static str),
    /// The broker rejects the handshake with this code and closes the connection.
    Rejected(u8, &'static str),
    /// The request is rejected with a message, and the connection is closed.
    Hostile,
    /// The request is rejected with a message that has this prefix, and the connection stays open.
    Refused(&'static str),
    /// Answered with these bytes first.
    Answered(&'static [u8]),
    /// The vote is not granted.
    NotGranted,
}
use Outcome::{Answered, Closed, Hostile, NotGranted, Refused, Rejected};

/// One row: the bytes to send after a valid handshake, or in its place.
struct Row {
    name: &'static str,
    greeted: bool,
    bytes: Vec<u8>,
    outcome: Outcome,
}

/// A cluster of three of which one broker is dead, another is attacked in its name, and the third leads.
struct Attack {
    three: ThreeBrokers,
    port: u16,
    cluster_id: String,
    leader: u64,
    attacked: u64,
    dead: u64,
    topic_id: [u8; 16],
    /// The attacked broker's member of the topic's group.
    member: u64,
    /// The dead broker's member.
    gone: u64,
    term: u64,
}

impl Attack {
    fn begin() -> Self {
        let mut three = ThreeBrokers::start_with(|_, options| options.http());
        three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
        three.write(1, "t", 0..100);
        let leader = three.partitions("t")[0]["leader"].as_u64().unwrap();
        let (attacked, dead) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let metadata = three.broker(1).connect().ask(&MetadataRequest::default().with_topics(None), 12);
        let found = metadata.topics.iter().find(|topic| topic.name.as_ref().is_some_and(|name| &***name == "t"));
        let topic_id = *found.unwrap().topic_id.as_bytes();
        let segment = std::fs::read(three.data(attacked as usize).join("t-0/00000000000000000000.log")).unwrap();
        let members = voters_in(&segment);
        let member = |broker: u64| *members.iter().find(|member| **member >> 32 == broker).unwrap();
        let text = std::fs::read_to_string(three.data(1).join("meta.properties")).unwrap();
        let cluster_id = text.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap().to_owned();
        let (_, port) = three.voter(attacked as usize).rsplit_once(':').unwrap();
        let port = port.parse().unwrap();
        three.kill(dead as usize);
        let term = three.partitions("t")[0]["leader_epoch"].as_u64().unwrap();
        let (member, gone) = (member(attacked), member(dead));
        Self { three, port, cluster_id, leader, attacked, dead, topic_id, member, gone, term }
    }

    fn hello(&self, from: u64) -> Hello<'_> {
        Hello { versions: [4, 4], lane: 0, from: from as i32, to: self.attacked as i32, cluster_id: &self.cluster_id }
    }

    fn head(&self, kind: u8) -> Vec<u8> {
        head(&self.topic_id, kind, self.member)
    }

    /// A request of a group's member, in a frame.
    fn raft(&self, id: u64, kind: u8, rest: &[&[u8]]) -> Vec<u8> {
        call(RAFT, id, &[&self.head(kind)[..], &rest.concat()].concat())
    }

    fn closed(&self, reason: &str) -> u64 {
        let page = self.three.broker(self.attacked as usize).metrics();
        let label = format!("tidemark_peer_connections_closed_total{{reason=\"{reason}\"}} ");
        page.lines().find_map(|line| line.strip_prefix(&label)).map_or(0, |count| count.parse().unwrap())
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }

    /// A connection that is admitted in a broker's name.
    fn admitted(&self, from: u64) -> TcpStream {
        let mut stream = self.connect();
        stream.write_all(&self.hello(from).encode()).unwrap();
        assert_eq!(hello_response(&mut stream), Some(0), "a good hello from broker {from}");
        stream
    }

    fn run(&self, row: &Row) {
        let name = row.name;
        let reason = match row.outcome {
            Closed(reason) | Rejected(_, reason) => reason,
            Hostile => "hostile",
            Refused(_) | Answered(_) | NotGranted => "peer",
        };
        let before = self.closed(reason);
        let mut stream = if row.greeted { self.admitted(self.dead) } else { self.connect() };
        // It may close before all is sent.
        let _ = stream.write_all(&row.bytes);
        match row.outcome {
            Closed(_) => {}
            Rejected(code, _) => assert_eq!(hello_response(&mut stream), Some(code), "{name}"),
            Hostile => assert_eq!(response(&mut stream).map(|(form, _)| form), Some(REFUSAL), "{name}"),
            Refused(words) => {
                let (form, body) = refusal(&mut stream).unwrap_or_else(|| panic!("{name}: closed"));
                let output = String::from_utf8(body).unwrap();
                assert!(form == REFUSAL && output.starts_with(words), "{name}: {output}");
            }
            Answered(bytes) => {
                let (form, body) = response(&mut stream).unwrap_or_else(|| panic!("{name}: closed"));
                let output = String::from_utf8_lossy(&body);
                assert!(form == RESPONSE && body.starts_with(bytes), "{name}: {body:?} {output}");
            }
            NotGranted => {
                let (form, body) = response(&mut stream).unwrap_or_else(|| panic!("{name}: closed"));
                assert!(form == RESPONSE && !granted(&body), "{name}: {body:?}");
            }
        }
        let _ = stream.shutdown(Shutdown::Write);
        // A reset is a close as well.
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest);
        until(name, || self.closed(reason) > before);
    }

    fn hello_rows(&self) -> Vec<Row> {
        let row = |name, bytes: Vec<u8>, outcome| Row { name, greeted: false, bytes, outcome };
        let good = self.hello(self.dead);
        let whole = good.encode();
        let with = |at: usize, byte: u8| {
            let mut bytes = whole.clone();
            bytes[at] = byte;
            bytes
        };
        vec![
            row("R2 another cluster", Hello { cluster_id: "other", ..good }.encode(), Rejected(2, "cluster")),
            row("R2 a newer protocol", Hello { versions: [7, 9], ..good }.encode(), Rejected(1, "version")),
            row("R2 an older protocol", Hello { versions: [0, 0], ..good }.encode(), Rejected(1, "version")),
            row("R2 below the cluster's level", Hello { versions: [1, 3], ..good }.encode(), Rejected(1, "version")),
            row("R3 another's address", Hello { to: self.dead as i32, ..good }.encode(), Rejected(3, "target")),
            row("R3 its own id", self.hello(self.attacked).encode(), Rejected(4, "duplicate_id")),
            row("R3 a living broker's id", self.hello(self.leader).encode(), Rejected(4, "duplicate_id")),
            row("no such lane", Hello { lane: 9, ..good }.encode(), Closed("hello")),
            row("a hello with a wrong checksum", with(whole.len() - 1, !whole[whole.len() - 1]), Closed("hello")),
            row("a hello that claims 64 KiB", forged(with(6, 0xff), whole.len()), Closed("hello")),
            row("half a hello", whole[..20].to_vec(), Closed("inside_frame")),
            row("HTTP", b"GET /metrics HTTP/1.1\r\n\r\n".to_vec(), Closed("foreign")),
            row("TLS", vec![0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3], Closed("foreign")),
            row("Kafka", vec![0, 0, 0, 20, 0, 18, 0, 4, 0, 0, 0, 1, 0, 4], Closed("foreign")),
            row("a megabyte of noise", vec![0xa5; 1 << 20], Closed("foreign")),
            row("a call before the hello", call(RAFT, 0, b"x"), Closed("foreign")),
        ]
    }

    fn frame_rows(&self) -> Vec<Row> {
        let row = |name, bytes: Vec<u8>, outcome| Row { name, greeted: true, bytes, outcome };
        let good = self.raft(0, PRE_VOTE, &[&vote(1, self.gone, false), &log_id(None), &[0]]);
        let with = |at: usize, bytes: &[u8]| {
            let mut out = good.clone();
            out[at..at + bytes.len()].copy_from_slice(bytes);
            out
        };
        vec![
            row("R4 a frame of 4 GiB", forged(with(0, &[0xff; 4]), FRAME_HEADER), Closed("too_long")),
            row("R4 a frame of 1 GiB", forged(with(0, &(1_u32 << 30).to_be_bytes()), FRAME_HEADER), Closed("too_long")),
            row("R4 an unknown kind of call", call(99, 0, b"x"), Hostile),
            row("R4 an unknown form", forged(with(5, &[9]), FRAME_HEADER), Closed("form")),
            row("R4 a response without a call", forged(with(5, &[1]), FRAME_HEADER), Closed("form")),
            row("R4 a cut header", good[..9].to_vec(), Closed("inside_frame")),
            row("R4 a cut body", good[..FRAME_HEADER + 3].to_vec(), Closed("inside_frame")),
            row("R4 a header with a wrong checksum", with(4, &[7]), Closed("header_checksum")),
            row("R4 a body with a wrong checksum", with(FRAME_HEADER, &[!good[FRAME_HEADER]]), Closed("body_checksum")),
            row("R4 a second hello", self.hello(self.dead).encode(), Closed("header_checksum")),
            row("R4 an unknown kind of request", self.raft(0, 200, &[]), Hostile),
            row("R4 a request without a head", call(RAFT, 0, &[0; 7]), Hostile),
        ]
    }

    fn request_rows(&self) -> Vec<Row> {
        let row = |name, bytes: Vec<u8>, outcome| Row { name, greeted: true, bytes, outcome };
        let (old, next) = (vote(0, self.gone, true), vote(self.term + 1, self.gone, true));
        let (none, far) = (log_id(None), log_id(Some((self.term, 1_000_000_000))));
        let count = |count: u32| count.to_be_bytes();
        let frame = batch(self.term as i32);
        let append = |vote: &[u8], before: &[u8], entries: u32, frames: &[u8]| {
            self.raft(0, APPEND, &[vote, before, &none, &count(entries), frames])
        };
        let asks = |kind, term, by, last: &[u8]| self.raft(0, kind, &[&vote(term, by, false), last, &[0]]);
        let bad = |at: usize| {
            let mut frame = frame.clone();
            frame[at] ^= 0x40;
            frame
        };
        let elsewhere = call(RAFT, 0, &[&head(&self.topic_id, VOTE, self.member ^ 1)[..], &old, &none, &[0]].concat());
        let nowhere = call(RAFT, 0, &[&head(&[7; 16], VOTE, self.member)[..], &old, &none, &[0]].concat());
        let twice = [append(&old, &none, 0, &[]), append(&old, &none, 0, &[])].concat();
        vec![
            row("R3 another incarnation's request", elsewhere, Refused("this broker does not host")),
            row("R3 a group that is not here", nowhere, Refused("this broker does not host")),
            row("R5 an index that overflows", append(&next, &log_id(Some((1, u64::MAX))), 0, &[]), Hostile),
            row("R5 entries that overflow", append(&next, &log_id(Some((1, u64::MAX - 1))), 1, &frame), Hostile),
            row("R5 4 billion entries", append(&next, &none, u32::MAX, &frame), Hostile),
            row("R5 more entries than there are", append(&next, &none, 2, &frame), Hostile),
            row("R5 an entry of a later term", append(&old, &none, 1, &frame), Hostile),
            row("R5 an entry behind one of a later term", append(&next, &far_term(), 1, &frame), Hostile),
            row("R5 a frame with a wrong checksum", append(&next, &none, 1, &bad(70)), Refused("the frame with index")),
            row("R5 a frame of 2 GiB", append(&next, &none, 1, &bad(8)), Hostile),
            row("R5 half a frame", append(&next, &none, 1, &frame[..64]), Hostile),
            row("R6 a vote of the last term", asks(VOTE, u64::MAX, self.gone, &far), Hostile),
            row("R6 a vote above all epochs", asks(VOTE, 1 << 31, self.gone, &far), Hostile),
            row("R6 a vote in another's name", asks(VOTE, self.term + 9, self.member, &far), Hostile),
            row("R6 a campaign while a leader lives", asks(VOTE, self.term + 9, self.gone, &far), NotGranted),
            row("R6 the same, asked before", asks(PRE_VOTE, self.term + 9, self.gone, &far), NotGranted),
            row("R8 a stale append", append(&old, &none, 0, &[]), Answered(&[2])),
            row("R8 the same twice", twice, Answered(&[2])),
            row("R8 a stale vote", asks(VOTE, 0, self.gone, &none), NotGranted),
            row(
                "R9 a chunk of an unknown snapshot",
                self.raft(0, PIECE, &[&far, &[0; 10], b"x"]),
                Refused("the Raft group has stopped"),
            ),
            row(
                "R9 the end of an unknown snapshot",
                self.raft(0, END, &[&next, &far]),
                Refused("the Raft group has stopped"),
            ),
            row("R9 a stale snapshot", self.begin_snapshot(&old, "00000000000000000000.log", 9), Answered(&[1])),
            row("R9 a file elsewhere", self.begin_snapshot(&next, "../../escaped.log", 9), Hostile),
            row("R9 cut off", self.snapshot(&[(0, b"abc")], 9), Refused("the Raft group has stopped")),
            row(
                "R9 resumed elsewhere",
                self.snapshot(&[(0, b"abc"), (5, b"def")], 9),
                Refused("the Raft group has stopped"),
            ),
            row(
                "R9 a file longer than declared",
                self.snapshot(&[(0, &[7; 10])], 9),
                Refused("the Raft group has stopped"),
            ),
            row(
                "R9 bytes that are not a log",
                self.snapshot(&[(0, &[7; 9])], 9),
                Refused("the Raft group has stopped"),
            ),
        ]
    }

    fn begin_snapshot(&self, vote: &[u8], name: &str, len: u64) -> Vec<u8> {
        let last = log_id(Some((0, 1_000_000)));
        let words = [&[1, 1, 0, 1][..], &self.gone.to_be_bytes(), &[0, 1], &self.gone.to_be_bytes()].concat();
        let words = [&(words.len() as u32).to_be_bytes()[..], &words].concat();
        let file = [&[0, 1, name.len() as u8][..], name.as_bytes(), &len.to_be_bytes()].concat();
        self.raft(0, BEGIN, &[vote, &last, &log_id(Some((0, 0))), &words, &0_i64.to_be_bytes(), &file])
    }

    /// A whole transfer in one write: the refusal that comes of it is the only one; what was answered before it is
    /// skipped.
    fn snapshot(&self, pieces: &[(u64, &[u8])], len: u64) -> Vec<u8> {
        let (vote, last) = (vote(self.term + 1, self.gone, true), log_id(Some((0, 1_000_000))));
        let mut out = self.begin_snapshot(&vote, "00000000000000000000.log", len);
        for (offset, bytes) in pieces {
            out.extend(self.raft(0, PIECE, &[&last, &[0, 0], &offset.to_be_bytes(), bytes]));
        }
        out.extend(self.raft(0, END, &[&vote, &last]));
        out
    }
}

fn far_term() -> Vec<u8> {
    log_id(Some((i32::MAX as u64, 3)))
}

/// A producer whose writes need both the leader and the targeted broker.
struct Bystander {
    runtime: tokio::runtime::Runtime,
    producer: Producer,
    written: usize,
}

impl Bystander {
    fn of(attack: &Attack) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let address = attack.three.broker(attack.leader as usize).kafka().to_string();
        let producer = runtime.block_on(async {
            let client = Client::connect(ClientConfig::new([address])).await.unwrap();
            let config = ProducerConfig { delivery_timeout: TIMEOUT, ..ProducerConfig::default() };
            Producer::new(client, config)
        });
        Self { runtime, producer, written: 100 }
    }

    fn write(&mut self, about: &str) {
        let record = ProducerRecord::new("t").value(self.written.to_string());
        self.runtime.block_on(self.producer.send(record)).unwrap_or_else(|error| panic!("{about}: {error}"));
        self.written += 1;
    }
}

#[test]
fn hostile_bytes_from_a_broker_cost_their_own_connection() {
    let attack = Attack::begin();
    let (three, attacked) = (&attack.three, attack.attacked as usize);
    let mut bystander = Bystander::of(&attack);
    bystander.write("before");
    let before = three.broker(attacked).resident_bytes_peak();
    for row in attack.hello_rows().iter().chain(&attack.frame_rows()).chain(&attack.request_rows()) {
        attack.run(row);
        bystander.write(row.name);
    }
    strangers_elect_nobody(&attack);
    bystander.write("strangers");
    let grown = three.broker(attacked).resident_bytes_peak().saturating_sub(before);
    assert!(grown < GROWTH_BYTES_MAX, "memory grew by {grown} bytes");
    let row = &three.partitions("t")[0];
    let now = (row["leader"].as_u64().unwrap(), row["leader_epoch"].as_u64().unwrap());
    assert_eq!(now, (attack.leader, attack.term), "no election took place");
    assert!(!three.home.path().join("escaped.log").exists());

    a_false_leader_commits_nothing_that_is_not_there(&attack);
    bystander.write("after a false leader");
    for id in [attacked, attack.leader as usize] {
        assert_eq!(three.read(id, "t"), (0..bystander.written).collect::<Vec<_>>(), "broker {id}");
        assert!(!three.broker(id).printed().contains("panicked"));
    }
}

/// R6, R11: a non-member or an old incarnation gets no vote.
fn strangers_elect_nobody(attack: &Attack) {
    let far = log_id(Some((attack.term, 1_000_000_000)));
    for (from, candidate) in [(9, 9 << 32), (attack.dead, attack.gone ^ 1)] {
        let mut stream = attack.admitted(from);
        for (id, kind) in [(0, PRE_VOTE), (1, VOTE)] {
            stream.write_all(&attack.raft(id, kind, &[&vote(attack.term + 5, candidate, false), &far, &[0]])).unwrap();
            let (form, body) = response(&mut stream).unwrap();
            assert_eq!((form, granted(&body)), (RESPONSE, false), "kind {kind} of {from}");
        }
    }
}

/// R5, R7: a false leader has only the dead member's vote. Conflicting entries are rejected, and its commit index is
/// clamped to the log.
fn a_false_leader_commits_nothing_that_is_not_there(attack: &Attack) {
    let (next, none) = (vote(attack.term + 1, attack.gone, true), log_id(None));
    let far = log_id(Some((attack.term, 1_000_000_000)));
    let append = |id, before: &[u8], commit: &[u8]| attack.raft(id, APPEND, &[&next, before, commit, &[0; 4]]);
    let mut stream = attack.admitted(attack.dead);
    let rows = [
        ("R5 a gap", append(0, &far, &none), 1),
        ("R7", append(1, &none, &far), 0),
        ("again", append(2, &none, &far), 0),
    ];
    for (name, bytes, expected) in rows {
        stream.write_all(&bytes).unwrap();
        let (form, body) = response(&mut stream).unwrap_or_else(|| panic!("{name}: closed"));
        // The brokers elect another meanwhile, whose vote is higher.
        assert!(form == RESPONSE && (body[..1] == [expected] || body[..1] == [2]), "{name}: {body:?}");
    }
}
