//! Rows R2–R4, R8 and R11 of docs/bad-input.md over TCP. Each has its outcome, is counted, and does not disturb another
//! broker's calls. The services cover R5–R7, R9 and R10, and `tests/security` covers R1.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use super::{
    bounds::{admitted, framed, hello, next},
    frame::{Form, HEADER_BYTES, Header},
    *,
};
use crate::{
    os::checksum,
    transport::{
        close::Close,
        hello::{Envelope, Hello, HelloResponse},
    },
};

/// The expected result, besides the metric.
enum Outcome {
    /// The connection closes without a response.
    Closed,
    /// The handshake is rejected with this reason.
    Rejected(AdmissionError),
    /// This many calls are served.
    Answered(usize),
}

use Outcome::{Answered, Closed, Rejected};

struct Row {
    name: &'static str,
    /// Whether a valid handshake precedes the bytes.
    handshake_done: bool,
    bytes: Vec<u8>,
    outcome: Outcome,
    reason: &'static str,
}

fn row(
    name: &'static str,
    handshake_done: bool,
    bytes: impl Into<Vec<u8>>,
    outcome: Outcome,
    reason: &'static str,
) -> Row {
    Row { name, handshake_done, bytes: bytes.into(), outcome, reason }
}

/// Edits bytes and recomputes the checksum that follows them.
fn forged(mut bytes: Vec<u8>, edits: &[(usize, &[u8])], end: usize) -> Vec<u8> {
    for (at, new) in edits {
        bytes[*at..*at + new.len()].copy_from_slice(new);
    }
    let crc = checksum::crc32c(&bytes[..end - 4]);
    bytes[end - 4..end].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn hello_rows() -> Vec<Row> {
    let good = hello(10).encode();
    let end = good.len();
    let with = |change: &dyn Fn(&mut Hello)| {
        let mut hello = hello(10);
        change(&mut hello);
        hello.encode()
    };
    let flipped = |at: usize| {
        let mut bytes = good.clone();
        bytes[at] ^= 1;
        bytes
    };
    let other_cluster = AdmissionError::Cluster { theirs: CLUSTER.to_owned() };
    let version = || Rejected(AdmissionError::Version { oldest: 1, newest: 4 });
    let target = || Rejected(AdmissionError::Target { actual: 2 });
    vec![
        row(
            "R2 other cluster",
            false,
            with(&|hello| hello.cluster_id = "other".into()),
            Rejected(other_cluster),
            "cluster",
        ),
        row("R2 newer protocol", false, forged(good.clone(), &[(4, &[8, 9])], end), version(), "version"),
        row("R2 older protocol", false, forged(good.clone(), &[(4, &[0, 0])], end), version(), "version"),
        row("R3 somebody else's address", false, with(&|hello| hello.to = 3), target(), "target"),
        row("R3 no such broker", false, with(&|hello| hello.to = -1), target(), "target"),
        row("own id", false, with(&|hello| hello.from = 2), Rejected(AdmissionError::DuplicateId), "duplicate_id"),
        row("bad checksum", false, flipped(end - 1), Closed, "hello"),
        row("bad word", false, flipped(20), Closed, "hello"),
        row("no such lane", false, forged(good.clone(), &[(8, &[7])], end), Closed, "hello"),
        row("a cluster id that is not UTF-8", false, forged(good.clone(), &[(end - 5, &[0xff])], end), Closed, "hello"),
        row("a handshake that is too short", false, enveloped(&[0; 10]), Closed, "hello"),
        row("no words", false, enveloped(&[]), Closed, "hello"),
        row("a handshake that is too long", false, enveloped(&[0; 513]), Closed, "hello"),
        row("cut hello", false, &good[..end / 2], Closed, "inside_frame"),
        row("half a magic", false, &good[..3], Closed, "peer"),
        row("HTTP", false, &b"GET /metrics HTTP/1.1\r\n\r\n"[..], Closed, "foreign"),
        row("TLS", false, &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3][..], Closed, "foreign"),
        row("Kafka", false, &[0, 0, 0, 20, 0, 18, 0, 4, 0, 0, 0, 1, 0, 4][..], Closed, "foreign"),
        row("noise", false, vec![0xa5; 100_000], Closed, "foreign"),
        row("a call before the hello", false, framed(Form::Call, ECHO, 0, b"x"), Closed, "foreign"),
    ]
}

fn frame_rows() -> Vec<Row> {
    let call = framed(Form::Call, ECHO, 1, b"hello");
    let header = |edits: &[(usize, &[u8])]| forged(call.clone(), edits, HEADER_BYTES);
    let flipped = |at: usize| {
        let mut bytes = call.clone();
        bytes[at] ^= 1;
        bytes
    };
    let max = config().frame_bytes_max as u32;
    let twice = [&call[..], &call, &framed(Form::Call, ECHO, 0, b"older"), &call].concat();
    vec![
        row("R4 frame > cap", true, header(&[(0, &(max + 1).to_be_bytes())]), Closed, "too_long"),
        row("R4 frame of 4 GiB", true, header(&[(0, &u32::MAX.to_be_bytes())]), Closed, "too_long"),
        row("R4 unknown kind", true, framed(Form::Call, 99, 1, b""), Closed, "hostile"),
        row("R4 unknown form", true, header(&[(5, &[5])]), Closed, "form"),
        row("R4 reserved bytes", true, header(&[(6, &[1])]), Closed, "form"),
        row("R4 cut header", true, &call[..10], Closed, "inside_frame"),
        row("R4 cut body", true, &call[..HEADER_BYTES + 2], Closed, "inside_frame"),
        row("R4 bad length", true, flipped(3), Closed, "header_checksum"),
        row("R4 bad kind", true, flipped(4), Closed, "header_checksum"),
        row("R4 bad header checksum", true, flipped(HEADER_BYTES - 1), Closed, "header_checksum"),
        row("R4 bad body checksum", true, header(&[(16, &[0; 4])]), Closed, "body_checksum"),
        row("R4 bad body", true, flipped(HEADER_BYTES), Closed, "body_checksum"),
        row("R4 body of the next frame", true, header(&[(0, &4_u32.to_be_bytes())]), Closed, "body_checksum"),
        row("R4 zeros", true, vec![0; 100], Closed, "header_checksum"),
        row("R4 a second hello", true, hello(10).encode(), Closed, "header_checksum"),
        row("a response sent to the server", true, framed(Form::Response, ECHO, 1, b"x"), Closed, "form"),
        row("a ping sent to the server", true, framed(Form::Ping, 0, 1, b""), Closed, "form"),
        row("an unsolicited pong", true, [framed(Form::Pong, 0, 0, b""), call.clone()].concat(), Answered(1), ""),
        row("R8 duplicate, replayed, older id", true, twice, Answered(4), ""),
    ]
}

fn enveloped(payload: &[u8]) -> Vec<u8> {
    let mut bytes = hello(10).encode();
    bytes.truncate(8);
    bytes[6..8].copy_from_slice(&(payload.len() as u16).to_be_bytes());
    bytes.extend(payload);
    bytes.extend([0; 4]);
    let end = bytes.len();
    forged(bytes, &[], end)
}

#[allow(clippy::disallowed_methods, reason = "the test uses a raw socket")]
async fn attack(row: &Row, port: u16) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    if row.handshake_done {
        admitted(&mut stream, 10).await;
    }
    // The broker may close before all bytes are sent.
    let _ = stream.write_all(&row.bytes).await;
    match &row.outcome {
        Answered(responses) => {
            for _ in 0..*responses {
                assert_eq!(next(&mut stream).await.unwrap().0.form, Form::Response);
            }
            return;
        }
        Rejected(why) => {
            let envelope = Envelope::read(&mut stream).await.unwrap();
            let result = HelloResponse::decode(&envelope).unwrap().validate(
                &envelope,
                &Identity { cluster_id: us(row), ..identity(10) },
                2,
            );
            assert_eq!(result.unwrap_err(), *why);
        }
        Closed => {}
    }
    let _ = stream.shutdown().await;
    let mut rest = Vec::new();
    // A reset counts as a close.
    let _ = stream.read_to_end(&mut rest).await;
    let refusals = if row.reason == "hostile" { vec![Form::Refusal] } else { vec![] };
    let mut rest = &rest[..];
    for form in refusals {
        assert_eq!(next(&mut rest).await.unwrap().0.form, form);
    }
    assert!(rest.is_empty(), "{} more bytes were received", rest.len());
}

/// Returns the cluster id of the row's caller.
fn us(row: &Row) -> String {
    if row.reason == "cluster" { "other".to_owned() } else { CLUSTER.to_owned() }
}

#[tokio::test]
async fn each_invalid_input_affects_only_its_connection() {
    let mut node = Node::new(2, config(), Arc::new(TcpDialer));
    let port = node.serve_tcp();
    let bystander = Node::new(5, config(), Arc::new(TcpDialer));
    bystander.transport.set_peer(2, "127.0.0.1", port);
    bystander.call(2, ECHO, b"before").await.unwrap();
    for row in hello_rows().iter().chain(&frame_rows()) {
        let (name, before) = (row.name, node.closed(row.reason));
        timeout(TIMEOUT, attack(row, port)).await.unwrap_or_else(|_| panic!("{name}: the connection stays open"));
        if !row.reason.is_empty() {
            let counted = until(|| node.closed(row.reason) == before + 1);
            timeout(TIMEOUT, counted).await.unwrap_or_else(|_| panic!("{name}: {}", node.registry.render()));
        }
        assert_eq!(bystander.call(2, ECHO, b"on").await.unwrap(), "on", "{name}");
    }
    assert_eq!(bystander.metric("tidemark_peer_connections_closed_total{reason=\"cut\"}"), 0);
    assert_eq!(bystander.closed("peer") + bystander.closed("io"), 0, "the bystander's one connection held");
    node.stop().await;
}

/// A broker that breaks the rules when it answers.
#[tokio::test(start_paused = true)]
async fn an_invalid_response_closes_the_connection() {
    let responses: Vec<(&str, Vec<u8>)> = vec![
        ("strange_answer", framed(Form::Response, ECHO, 1, b"to nothing")),
        ("strange_answer", [framed(Form::Response, ECHO, 0, b"x"), framed(Form::Response, ECHO, 0, b"again")].concat()),
        ("strange_answer", framed(Form::Refusal, ECHO, u64::MAX, b"to nothing")),
        ("form", framed(Form::Call, ECHO, 0, b"a call")),
        ("form", framed(Form::Pong, ECHO, 0, b"")),
        ("body_checksum", {
            let mut bytes = framed(Form::Response, ECHO, 0, b"x");
            bytes[HEADER_BYTES] = b'y';
            bytes
        }),
        ("too_long", {
            let header = Header { body_len: 64 << 20, kind: 0, form: Form::Response, id: 0, body_crc: 0 };
            header.encode().to_vec()
        }),
    ];
    for (reason, bytes) in responses {
        let links = Arc::new(Links::default());
        let mut listener = links.listen(2);
        let caller = Node::new(1, config(), links);
        caller.transport.set_peer(2, "liar", 2);
        let lie = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            Envelope::read(&mut stream).await.unwrap();
            stream.write_all(&HelloResponse::new(&identity(2), None).encode()).await.unwrap();
            next(&mut stream).await.unwrap();
            stream.write_all(&bytes).await.unwrap();
            let mut rest = Vec::new();
            let _ = stream.read_to_end(&mut rest).await;
        };
        let (result, ()) = tokio::join!(caller.call(2, ECHO, b""), lie);
        assert_eq!(caller.closed(reason), 1, "{reason}");
        assert!(matches!(result, Err(CallError::Cut { .. })) || result == Ok(Bytes::from_static(b"x")), "{result:?}");
    }
}

/// A broker that admits calls that are meant for another.
#[tokio::test(start_paused = true)]
async fn the_responding_broker_must_have_the_expected_id() {
    let links = Arc::new(Links::default());
    let mut listener = links.listen(2);
    let caller = Node::new(1, config(), links);
    caller.transport.set_peer(2, "three", 2);
    let admit = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        Envelope::read(&mut stream).await.unwrap();
        stream.write_all(&HelloResponse::new(&identity(3), None).encode()).await.unwrap();
    };
    let (result, ()) = tokio::join!(caller.call(2, ECHO, b""), admit);
    assert_eq!(result, Err(CallError::NotAdmitted { broker_id: 2, why: AdmissionError::Target { actual: 3 } }));
}

/// Each rejection reaches the caller as a typed error.
#[tokio::test(start_paused = true)]
async fn a_rejected_caller_receives_the_reason() {
    let links = Arc::new(Links::default());
    let mut node = Node::new(2, config(), Arc::new(TcpDialer));
    node.serve(links.listen(2));
    let invalid_callers = [
        (Identity { cluster_id: "other".into(), ..identity(1) }, 2, AdmissionError::Cluster { theirs: CLUSTER.into() }),
        (identity(1), 3, AdmissionError::Target { actual: 2 }),
    ];
    for (identity, to, why) in invalid_callers {
        let caller = Node::with(identity, config(), links.clone());
        caller.transport.set_peer(to, "two", 2);
        assert_eq!(caller.call(to, ECHO, b"").await, Err(CallError::NotAdmitted { broker_id: to, why }));
        assert_eq!(*caller.transport.id_taken().borrow(), None);
    }
    assert!(node.script.seen().is_empty());
}

/// While a cluster forms, some brokers learn its id before others. This needs no operator action.
#[tokio::test(start_paused = true)]
async fn a_broker_without_a_cluster_id_is_not_a_cluster_mismatch() {
    let links = Arc::new(Links::default());
    let mut early = Node::with(Identity { cluster_id: String::new(), ..identity(2) }, config(), links.clone());
    early.serve(links.listen(2));
    let caller = Node::new(1, config(), links);
    caller.transport.set_peer(2, "two", 2);
    let why = AdmissionError::NoCluster;
    assert_eq!(caller.call(2, ECHO, b"").await, Err(CallError::NotAdmitted { broker_id: 2, why: why.clone() }));
    assert!(!Close::NotAdmitted { broker_id: 1, why }.is_notable());
}

/// A broker without a cluster may call and is marked as such until it joins.
#[tokio::test(start_paused = true)]
async fn a_caller_is_marked_as_unjoined_until_it_joins() {
    let links = Arc::new(Links::default());
    let mut node = Node::new(2, config(), Arc::new(TcpDialer));
    node.serve(links.listen(2));
    let caller = Node::with(Identity { cluster_id: String::new(), ..identity(1) }, config(), links.clone());
    caller.transport.set_peer(2, "two", 2);
    assert_eq!(caller.call(2, UNJOINED, b"").await, Ok(Bytes::from_static(&[1])));
    caller.transport.join_cluster(CLUSTER);
    assert_eq!(caller.call(2, UNJOINED, b"").await, Ok(Bytes::from_static(&[0])));
    let late = Node::with(Identity { cluster_id: String::new(), ..identity(3) }, config(), links);
    late.transport.set_peer(2, "two", 2);
    late.transport.join_cluster("other");
    let refused = CallError::NotAdmitted { broker_id: 2, why: AdmissionError::Cluster { theirs: CLUSTER.into() } };
    assert_eq!(late.call(2, UNJOINED, b"").await, Err(refused));
}
