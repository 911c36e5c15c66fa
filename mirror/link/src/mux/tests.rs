//! The multiplexer on simulated links, in simulated time.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use tidemark_system::Random;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split},
    sync::mpsc,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    Mux, Side, State, UnreadBudget,
    frame::Frame,
    single,
    state::{STREAMS_MAX, WINDOW_BYTES_INITIAL},
};
use crate::{host::Wire, tasks::spawn};

const SILENCE: Duration = Duration::from_secs(100);

fn unlimited() -> Arc<UnreadBudget> {
    UnreadBudget::new(usize::MAX)
}

fn pair(near: Wire, far: Wire) -> (Mux, Mux) {
    (Mux::start(near, Side::Edge, SILENCE, unlimited()).0, Mux::start(far, Side::Core, SILENCE, unlimited()).0)
}

fn direct(buffer_bytes: usize) -> (Mux, Mux) {
    let (near, far) = duplex(buffer_bytes);
    pair(Box::new(near), Box::new(far))
}

/// Carries one direction, and buffers without any limit, as a proxy in front of a modem nearly does.
fn carry(
    mut from: impl AsyncRead + Send + Unpin + 'static,
    mut to: impl AsyncWrite + Send + Unpin + 'static,
    (bits_per_second, round_trip_ms): (f64, u64),
) {
    let (queue, mut queued) = mpsc::unbounded_channel();
    spawn(async move {
        let (mut free_at, mut packet) = (Instant::now(), vec![0; ((bits_per_second / 2000.0) as usize).max(1400)]);
        while let Ok(len @ 1..) = from.read(&mut packet).await {
            free_at = free_at.max(Instant::now()) + Duration::from_secs_f64(len as f64 * 8.0 / bits_per_second);
            _ = queue.send((free_at + Duration::from_millis(round_trip_ms / 2), packet[..len].to_vec()));
        }
    });
    spawn(async move {
        while let Some((due, packet)) = queued.recv().await {
            sleep_until(due).await;
            _ = to.write_all(&packet).await;
        }
    });
}

fn shaped(shape: (f64, u64)) -> (Mux, Mux) {
    let ((near, one), (far, other)) = (duplex(1 << 20), duplex(1 << 20));
    let (one, other) = (split(one), split(other));
    carry(one.0, other.1, shape);
    carry(other.0, one.1, shape);
    pair(Box::new(near), Box::new(far))
}

async fn stream(from: &Mux, to: &Mux) -> (Wire, Wire) {
    (from.open(None).unwrap(), to.accept().await.unwrap())
}

/// Sends as fast as possible, and returns the bits per second that have arrived.
async fn saturate((mut from, mut to): (Wire, Wire), time: Duration) -> f64 {
    let (mut bytes, mut buffer, zeros) = (0, vec![0; 1 << 16], vec![0; 1 << 16]);
    let write = async { while from.write_all(&zeros).await.is_ok() {} };
    let read = async {
        while let Ok(len @ 1..) = to.read(&mut buffer).await {
            bytes += len;
        }
    };
    assert!(timeout(time, async { tokio::join!(write, read) }).await.is_err(), "the stream broke");
    bytes as f64 * 8.0 / time.as_secs_f64()
}

#[tokio::test(start_paused = true)]
async fn both_directions_are_filled_and_a_small_exchange_still_passes_quickly() {
    for (shape, seconds, slowest_ms) in
        [((50e3, 600), 300, 5000), ((1e6, 100), 100, 1400), ((1e6, 600), 100, 2500), ((100e6, 200), 35, 1500)]
    {
        let ((edge, core), time) = (shaped(shape), Duration::from_secs(seconds));
        let (up, down, (mut asker, mut answerer)) =
            (stream(&edge, &core).await, stream(&core, &edge).await, stream(&edge, &core).await);
        let mut slowest = Duration::ZERO;
        let exchanges = timeout(time, async {
            loop {
                sleep(Duration::from_millis(700)).await;
                let begun = Instant::now();
                asker.write_u8(1).await.unwrap();
                let asked = answerer.read_u8().await.unwrap();
                answerer.write_u8(asked).await.unwrap();
                asker.read_u8().await.unwrap();
                slowest = slowest.max(begun.elapsed());
            }
        });
        let (up, down, _) = tokio::join!(saturate(up, time), saturate(down, time), exchanges);
        let shares = (up / shape.0, down / shape.0);
        println!("{shape:?}: {shares:.2?} of the link, and {slowest:?} for an exchange");
        assert!(shares.0.min(shares.1) > 0.85 && (1..slowest_ms).contains(&slowest.as_millis()));
    }
}

#[tokio::test(start_paused = true)]
async fn every_stream_delivers_its_bytes_in_order_whatever_the_buffers_are() {
    for seed in 0..12 {
        let random = &Random::seeded(seed);
        let ((edge, core), mut echoes) = (direct([64, 1024, 1 << 20][seed as usize % 3]), Vec::new());
        for _ in 0..6 {
            let (near, far) = if random.one_in(2) { stream(&edge, &core).await } else { stream(&core, &edge).await };
            let sent: Vec<u8> = (0..random.below(40_000)).flat_map(|_| random.u64().to_be_bytes()).collect();
            echoes.push(async move {
                let ((mut reader, mut writer), mut far, mut received) = (split(near), split(far), Vec::new());
                let write = async {
                    for chunk in sent.chunks(random.between(100, 90_000) as usize) {
                        writer.write_all(chunk).await.unwrap();
                        sleep(Duration::from_millis(random.below(3).pow(12))).await;
                    }
                    writer.shutdown().await.unwrap();
                };
                let echo = async move {
                    sleep(Duration::from_secs(random.below(200))).await;
                    tokio::io::copy(&mut far.0, &mut far.1).await.unwrap();
                    far.1.shutdown().await.unwrap();
                };
                tokio::join!(write, echo, reader.read_to_end(&mut received)).2.unwrap();
                assert!(received == sent, "seed {seed}");
            });
        }
        timeout(Duration::from_secs(100_000), join_all(echoes)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_stops_holds_up_nobody_else() {
    let (edge, core) = shaped((1e6, 20));
    let (mut stuck, _unread) = stream(&edge, &core).await;
    assert!(timeout(SILENCE * 3, stuck.write_all(&vec![0; 1 << 20])).await.is_err());
    assert!(saturate(stream(&edge, &core).await, Duration::from_secs(10)).await > 0.9e6);
}

#[tokio::test(start_paused = true)]
async fn a_broken_stream_does_not_look_like_one_that_has_ended() {
    for shuts_down in [true, false] {
        let (near, far) = duplex(64);
        let (mut near, mut far, mut text) = (single(Box::new(near)), single(Box::new(far)), String::new());
        near.write_all(&[b'a'; 5000]).await.unwrap();
        if shuts_down {
            near.shutdown().await.unwrap();
        }
        drop(near);
        sleep(SILENCE * 2).await;
        assert_eq!(far.read_to_string(&mut text).await.ok(), shuts_down.then_some(5000));
    }
}

#[tokio::test(start_paused = true)]
async fn silence_ends_the_connection() {
    let (near, _far) = duplex(1024);
    let (_mux, mut first) = Mux::start(Box::new(near), Side::Edge, SILENCE, unlimited());
    assert_eq!(first.read_u8().await.unwrap_err().to_string(), "nothing arrived for 100 s");
}

#[tokio::test(start_paused = true)]
async fn a_service_leaves_streams_to_other_services_and_to_the_mirrors() {
    let (edge, _core) = direct(1 << 16);
    let mut open = ["a", "b"].map(|name| std::iter::from_fn(|| edge.open(Some(name)).ok()).collect::<Vec<_>>());
    assert_eq!((open[0].len(), open[1].len(), edge.open(None).is_ok()), (100, 92, true));
    open[0].pop();
    assert!(edge.open(Some("c")).is_ok());
}

fn encoded<'a>(frames: impl IntoIterator<Item = Frame<'a>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    frames.into_iter().for_each(|frame| frame.write(&mut bytes));
    bytes
}

#[test]
fn a_peer_cannot_pass_the_limits() {
    let data = |kib| encoded(std::iter::repeat_n(Frame::Data(0, &[0; 1024]), kib));
    for wrong in [
        data(WINDOW_BYTES_INITIAL / 1024 + 1),
        encoded([Frame::Open(2)]),
        encoded([Frame::Open(1), Frame::Open(1)]),
        encoded([Frame::End(0), Frame::Data(0, b"x")]),
        encoded([Frame::Arrived { at_ms: 0, bytes: 1 }]),
        vec![2, 0, 0, 0, 0, 255, 255, 255, 255],
    ] {
        assert!(State::new(Side::Core, unlimited()).receive(&wrong, 0).is_err(), "{:?}", &wrong[..9]);
    }
    let mut state = State::new(Side::Core, unlimited());
    state.receive(&encoded((0..300).map(|index| Frame::Open(2 * index + 1))), 0).unwrap();
    assert_eq!(state.unaccepted.len(), STREAMS_MAX);

    let budget = UnreadBudget::new(40 << 10);
    let [mut greedy, mut modest] = [(); 2].map(|()| State::new(Side::Core, budget.clone()));
    assert!(greedy.receive(&data(39), 0).is_ok() && modest.receive(&data(5), 0).is_ok());
    assert!(greedy.receive(&data(1), 0).is_err() && modest.receive(&data(30), 0).is_ok());
}
