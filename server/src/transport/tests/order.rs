//! Calls arrive in order, responses match their calls, and queued frames are written together.

use super::*;

/// Builds a body whose content and length depend on the number of the call.
fn numbered(n: u32) -> Vec<Bytes> {
    let len = match n % 50 {
        0 => 100_000,
        1 => 40_000,
        _ => 10,
    };
    let mut head = vec![(n % 7) as u8];
    head.extend(n.to_be_bytes());
    vec![head.into(), vec![n as u8; len].into()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_calls_arrive_in_order_and_match_their_responses() {
    let (caller, callee) = over_tcp(&config());
    let caller = Arc::new(caller);
    let makers = (0..4_u32).map(|maker| {
        let caller = caller.clone();
        tasks::spawn(TaskKind::Connection, async move {
            let calls: Vec<_> = (0..2_500)
                .map(|n| {
                    let body = numbered(maker * 10_000 + n);
                    // The order is fixed here, before any future is polled.
                    (body.concat(), caller.transport.call(2, Lane::Append, LATE, body, TIMEOUT))
                })
                .collect();
            for (body, call) in calls.into_iter().rev() {
                assert_eq!(call.await.unwrap(), body);
            }
        })
    });
    for maker in makers.collect::<Vec<_>>() {
        maker.await.unwrap();
    }
    let seen: Vec<u32> =
        callee.script.seen().iter().map(|body| u32::from_be_bytes(body[1..5].try_into().unwrap())).collect();
    assert_eq!(seen.len(), 10_000);
    for maker in 0..4 {
        let of_maker: Vec<_> = seen.iter().copied().filter(|n| n / 10_000 == maker).collect();
        assert!(of_maker.is_sorted(), "the calls of task {maker} were reordered");
    }
    assert_eq!(callee.metric("tidemark_peer_calls_served_total"), 10_000);
    assert_eq!(callee.metric("tidemark_peer_connections{made_by=\"peer\"}"), 1);
    let bytes: u64 = callee.script.seen().iter().map(|body| 24 + body.len() as u64).sum();
    assert_eq!(callee.metric("tidemark_peer_bytes_total{direction=\"in\"}") as u64, bytes);
    assert_eq!(caller.metric("tidemark_peer_bytes_total{direction=\"in\"}") as u64, bytes);
    callee.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_response_does_not_wait_for_those_before_it() {
    let (caller, callee, _links) = linked(&config());
    let silent = caller.transport.call(2, Lane::Append, SILENCE, vec![], TIMEOUT);
    for n in 0..3_u8 {
        let echoed = caller.transport.call(2, Lane::Append, ECHO, vec![vec![n].into()], TIMEOUT);
        assert_eq!(echoed.await.unwrap(), vec![n]);
    }
    // Lanes do not block each other.
    let bulk = caller.transport.call(2, Lane::Bulk, ECHO, vec![], TIMEOUT);
    assert_eq!(bulk.await.unwrap(), "");
    assert_eq!(callee.metric("tidemark_peer_connections{made_by=\"peer\"}"), 2);
    drop(silent);
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_leave_in_one_write() {
    let (caller, callee, links) = linked(&config());
    caller.call(2, ECHO, b"opens it").await.unwrap();
    let before = links.control.writes.load(Ordering::SeqCst);
    let calls: Vec<_> = (0..1000)
        .map(|_| caller.transport.call(2, Lane::Append, ECHO, vec![Bytes::from_static(b"beat")], TIMEOUT))
        .collect();
    for call in calls {
        assert_eq!(call.await.unwrap(), "beat");
    }
    // There are 2,000 parts, and one write takes 1,024.
    let writes = links.control.writes.load(Ordering::SeqCst) - before;
    assert!(writes <= 3, "{writes} writes for 1,000 calls");
    drop(callee);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_is_not_sent() {
    let (caller, callee, links) = linked(&config());
    links.hold(true);
    let mut calls: Vec<_> = (0..10_u8)
        .map(|n| Box::pin(caller.transport.call(2, Lane::Append, ECHO, vec![vec![n].into()], TIMEOUT)))
        .collect();
    calls.retain_mut(|call| futures_util::FutureExt::now_or_never(call).is_none());
    for place in [8, 5, 0] {
        drop(calls.remove(place));
    }
    links.hold(false);
    for call in calls {
        call.await.unwrap();
    }
    let seen: Vec<u8> = callee.script.seen().iter().map(|body| body[0]).collect();
    assert_eq!(seen, [1, 2, 3, 4, 6, 7, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_reaches_the_caller_and_later_calls_work() {
    let (caller, callee, links) = linked(&config());
    let Err(CallError::Refused(text)) = caller.call(2, REFUSED, b"").await else { panic!("not refused") };
    assert_eq!(text, "é".repeat(512), "cut to 1 KiB");
    let Err(CallError::Refused(text)) = caller.call(2, LONG, b"").await else { panic!("not refused") };
    assert!(text.contains("3145728 bytes is above the limit of 2097152"), "{text}");
    caller.call(2, ECHO, b"").await.unwrap();
    assert_eq!(links.dialled(), 1);
    // A malformed call also gets its message before the connection closes.
    let Err(CallError::Refused(text)) = caller.call(2, HOSTILE, b"").await else { panic!("not refused") };
    assert_eq!(text, "no kind 3");
    until(|| callee.closed("hostile") == 1 && caller.closed("peer") == 1).await;
}
