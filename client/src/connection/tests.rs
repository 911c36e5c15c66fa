//! A connection against a peer that is scripted byte by byte.

use bytes::BufMut;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use kafka_protocol::{messages::api_versions_response::ApiVersion, protocol::Encodable};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::sleep,
};

use super::*;

/// An open connection, and the peer's end of its stream.
async fn opened() -> (Connection, DuplexStream) {
    opened_with(64 * 1024, |config| config).await
}

/// Like [`opened`], over a stream that buffers this many bytes.
async fn opened_with(buffer_bytes: usize, adjust: fn(ClientConfig) -> ClientConfig) -> (Connection, DuplexStream) {
    let (ours, mut theirs) = tokio::io::duplex(buffer_bytes);
    let config = adjust(ClientConfig {
        request_timeout: Duration::from_secs(5),
        response_bytes_max: 1000,
        in_flight_max: 3,
        ..ClientConfig::new(["peer:1"])
    });
    let greeting = async {
        let correlation_id = request(&mut theirs).await;
        let known = ApiVersion::default().with_api_key(22).with_max_version(1);
        let response = ApiVersionsResponse::default().with_api_keys(vec![known]);
        let mut body = BytesMut::new();
        response.encode(&mut body, 4).unwrap();
        reply(&mut theirs, correlation_id, &body).await;
    };
    let (connection, ()) = tokio::join!(Connection::open("peer:1", Box::new(ours), &config), greeting);
    (connection.unwrap(), theirs)
}

/// Reads a request and returns its correlation id.
async fn request(peer: &mut DuplexStream) -> i32 {
    let len = peer.read_u32().await.unwrap();
    let mut frame = vec![0; len as usize];
    peer.read_exact(&mut frame).await.unwrap();
    i32::from_be_bytes(*frame[4..].first_chunk().unwrap())
}

async fn reply(peer: &mut DuplexStream, correlation_id: i32, body: &[u8]) {
    let mut frame = BytesMut::new();
    frame.put_u32(4 + body.len() as u32);
    frame.put_i32(correlation_id);
    frame.put_slice(body);
    peer.write_all(&frame).await.unwrap();
}

fn numbered(id: i64) -> BytesMut {
    let mut body = BytesMut::new();
    InitProducerIdResponse::default().with_producer_id(ProducerId(id)).encode(&mut body, 1).unwrap();
    body
}

async fn ask(connection: &Connection) -> Result<i64, ClientError> {
    connection.call(|_| InitProducerIdRequest::default()).await.map(|response| response.producer_id.0)
}

#[tokio::test]
async fn calls_are_pipelined_up_to_the_bound_and_answered_in_order() {
    let (connection, mut peer) = opened().await;
    let script = async {
        let mut ids = Vec::new();
        for _ in 0..3 {
            ids.push(request(&mut peer).await);
        }
        // A fourth may not be written before one of the three is answered.
        assert!(timeout(Duration::from_millis(20), peer.read_u8()).await.is_err());
        for (response, id) in ids.into_iter().enumerate() {
            reply(&mut peer, id, &numbered(response as i64)).await;
        }
        let id = request(&mut peer).await;
        reply(&mut peer, id, &numbered(3)).await;
    };
    let calls = async { tokio::join!(ask(&connection), ask(&connection), ask(&connection), ask(&connection)) };
    let ((one, two, three, four), ()) = tokio::join!(calls, script);
    assert_eq!([one, two, three, four], [Ok(0), Ok(1), Ok(2), Ok(3)]);
}

#[tokio::test]
async fn a_response_out_of_order_ends_the_connection_and_no_caller_gets_it() {
    let (connection, mut peer) = opened().await;
    let script = async {
        let first = request(&mut peer).await;
        let second = request(&mut peer).await;
        assert_ne!(first, second);
        reply(&mut peer, second, &numbered(2)).await;
    };
    let ((one, two), ()) = tokio::join!(async { tokio::join!(ask(&connection), ask(&connection)) }, script);
    for result in [one, two] {
        let error = result.unwrap_err();
        assert!(matches!(&error, ClientError::Disconnected { cause, .. } if cause.contains("correlation")), "{error}");
    }
    assert!(connection.is_closed());
}

#[tokio::test]
async fn a_frame_above_the_cap_ends_the_connection() {
    let (connection, mut peer) = opened().await;
    let script = async {
        request(&mut peer).await;
        peer.write_u32(1001).await.unwrap();
    };
    let (result, ()) = tokio::join!(ask(&connection), script);
    assert!(result.unwrap_err().to_string().contains("1001 bytes"));
}

#[tokio::test(start_paused = true)]
async fn a_late_response_ends_the_connection_for_all_behind_it() {
    let (connection, mut peer) = opened().await;
    let script = async {
        request(&mut peer).await;
        request(&mut peer).await;
    };
    let slow = connection.call_within(Duration::from_secs(60), |_| InitProducerIdRequest::default());
    let ((late, behind), ()) = tokio::join!(async { tokio::join!(ask(&connection), slow) }, script);
    assert!(matches!(late, Err(ClientError::Timeout { api: "InitProducerId", .. })));
    assert!(matches!(behind, Err(ClientError::Disconnected { .. })));
}

#[tokio::test]
async fn a_request_that_the_broker_does_not_know_is_not_sent() {
    let (connection, _peer) = opened().await;
    let result = connection.call(|_| kafka_protocol::messages::MetadataRequest::default()).await;
    assert!(matches!(result, Err(ClientError::UnsupportedVersion { api: "Metadata", .. })));
}

#[tokio::test]
async fn the_task_ends_with_the_last_handle() {
    let (connection, mut peer) = opened().await;
    drop(connection);
    assert_eq!(peer.read(&mut [0; 8]).await.unwrap(), 0);
}

#[tokio::test]
async fn another_protocol_is_recognised_and_named() {
    for (response, committer) in [
        (&b"HTTP/1.1 400 Bad Request\r\n"[..], "an HTTP server"),
        (b"SSH-2.0-OpenSSH_10.0\r\n", "an SSH server"),
        (&[0x15, 3, 3, 0, 2, 2, 70], "a TLS server"),
        (b"+OK ready", "is outside 0..="),
    ] {
        let (ours, mut theirs) = tokio::io::duplex(64 * 1024);
        theirs.write_all(response).await.unwrap();
        let error = Connection::open("peer:1", Box::new(ours), &ClientConfig::new(["peer:1"])).await.unwrap_err();
        assert!(matches!(&error, ClientError::Malformed { cause, .. } if cause.contains(committer)), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn throttling_pauses_requests_without_causing_timeouts() {
    let (connection, mut peer) = opened().await;
    let throttled = Duration::from_secs(12);
    let script = async {
        let first = request(&mut peer).await;
        let mut body = BytesMut::new();
        let response = InitProducerIdResponse::default().with_throttle_time_ms(throttled.as_millis() as i32);
        response.encode(&mut body, 1).unwrap();
        reply(&mut peer, first, &body).await;
        let answered = Instant::now();
        let second = request(&mut peer).await;
        assert!(answered.elapsed() >= throttled, "{:?}", answered.elapsed());
        // After the throttle time, the broker still has the full request timeout.
        sleep(Duration::from_secs(4)).await;
        reply(&mut peer, second, &numbered(2)).await;
    };
    let calls = async {
        ask(&connection).await.unwrap();
        assert!(connection.throttled_until().is_some());
        let started = connection.start(Reply::Frame, 1, |_| InitProducerIdRequest::default()).unwrap();
        started.response(Duration::from_secs(5)).await.map(|response| response.producer_id.0)
    };
    let (second, ()) = tokio::join!(calls, script);
    assert_eq!(second, Ok(2));
    assert!(connection.throttled_until().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_silent_broker_is_given_up_though_it_throttled() {
    let (connection, mut peer) = opened().await;
    let script = async {
        let first = request(&mut peer).await;
        let mut body = BytesMut::new();
        InitProducerIdResponse::default().with_throttle_time_ms(1000).encode(&mut body, 1).unwrap();
        reply(&mut peer, first, &body).await;
        request(&mut peer).await;
    };
    let calls = async {
        ask(&connection).await.unwrap();
        let begun = Instant::now();
        (ask(&connection).await, begun.elapsed())
    };
    let ((result, took), ()) = tokio::join!(calls, script);
    assert!(matches!(result, Err(ClientError::Timeout { .. })), "{result:?}");
    assert_eq!(took.as_secs(), 6, "one second of throttling, and five for the answer");
}

/// Sends a request of 256 KiB, and returns its result and duration.
async fn ask_at_length(connection: &Connection) -> (Result<i64, ClientError>, u64) {
    let (begun, mut frame) = (Instant::now(), BytesMut::zeroed(4 + (256 << 10)));
    frame[..4].copy_from_slice(&(256_u32 << 10).to_be_bytes());
    let body = connection.0.transmit_frame("a long request", frame, connection.0.request_timeout).await;
    let response = body.and_then(|body| connection.0.decoded::<InitProducerIdRequest>(1, body));
    (response.map(|response| response.producer_id.0), begun.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn a_request_and_a_response_that_move_slowly_do_not_time_out() {
    let (connection, mut peer) = opened_with(1024, |config| config).await;
    let script = async {
        peer.read_u32().await.unwrap();
        for _ in 0..256 {
            sleep(Duration::from_secs(1)).await;
            peer.read_exact(&mut [0; 1024]).await.unwrap();
        }
        let body = numbered(7);
        for byte in [&(4 + body.len() as u32).to_be_bytes()[..], &2_i32.to_be_bytes(), &body].concat() {
            sleep(Duration::from_secs(3)).await;
            peer.write_u8(byte).await.unwrap();
        }
    };
    assert_eq!(tokio::join!(ask_at_length(&connection), script).0.0, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn later_requests_do_not_keep_a_dead_connection_open() {
    let (connection, _peer) = opened().await;
    let later = async {
        sleep(Duration::from_secs(4)).await;
        ask(&connection).await
    };
    let begun = Instant::now();
    assert!(matches!(tokio::join!(ask(&connection), later).0, Err(ClientError::Timeout { .. })));
    assert_eq!(begun.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_buffered_request_gets_time_for_its_size_unless_the_broker_reports_progress() {
    let (ordinary, _peer) = opened_with(1 << 20, |config| config).await;
    assert_eq!(ask_at_length(&ordinary).await.1, 5);
    let (patient, _peer) = opened_with(1 << 20, ClientConfig::for_slow_link).await;
    assert_eq!(ask_at_length(&patient).await.1, 15);
    let (informed, mut peer) = opened_with(1 << 20, ClientConfig::for_slow_link).await;
    informed.expect_progress_notices();
    let notices = async {
        for _ in 0..100 {
            sleep(Duration::from_secs(1)).await;
            peer.write_u32(0).await.unwrap();
        }
    };
    let ((result, seconds), ()) = tokio::join!(ask_at_length(&informed), notices);
    assert!(matches!(result, Err(ClientError::Timeout { .. })) && seconds == 105, "{result:?} after {seconds} s");
}

#[tokio::test(start_paused = true)]
async fn a_timeout_on_a_slow_link_makes_the_connections_unfit_that_were_silent_as_long() {
    static LINK: OnceLock<ClientConfig> = OnceLock::new();
    let on_link = |config: ClientConfig| LINK.get_or_init(|| config.for_slow_link()).clone();
    let ((dead, _peer), (idle, _other)) = (opened_with(1024, on_link).await, opened_with(1024, on_link).await);
    let meanwhile = async {
        sleep(Duration::from_secs(1)).await;
        opened_with(1024, on_link).await
    };
    let (_, (alive, _third)) = tokio::join!(ask(&dead), meanwhile);
    assert_eq!([idle.is_unfit(), idle.is_closed(), alive.is_unfit()], [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_broker_is_given_up_though_every_caller_leaves_early() {
    // The first request may be one that the broker holds back for longer than the usual five seconds.
    for first_wait in [5, 9].map(Duration::from_secs) {
        let ((connection, _peer), begun) = (opened().await, Instant::now());
        let patience = Duration::from_secs(2);
        timeout(patience, connection.call_within(first_wait, |_| InitProducerIdRequest::default())).await.unwrap_err();
        while timeout(patience, ask(&connection)).await.is_err() && begun.elapsed() < 2 * first_wait {}
        assert_eq!((connection.is_closed(), begun.elapsed().as_secs()), (true, first_wait.as_secs()));
    }
}
