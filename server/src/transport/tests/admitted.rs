//! Admission of callers: two processes with one id, restarts, and replaced directories.

use super::*;

/// Starts a second process with id 1 that reaches broker 2 over its own links.
fn second(config: &TransportConfig, callee: &mut Node) -> (Node, Arc<Links>) {
    let links = Arc::new(Links::default());
    let second = Node::new(1, config.clone(), links.clone());
    callee.serve(links.listen(2));
    second.transport.set_peer(2, "two", 2);
    (second, links)
}

const DUPLICATE: Result<Bytes, CallError> =
    Err(CallError::NotAdmitted { broker_id: 2, why: AdmissionError::DuplicateId });

#[tokio::test(start_paused = true)]
async fn of_two_processes_with_one_id_the_one_that_is_connected_stays() {
    let (first, mut callee, links) = linked(&config());
    first.call(2, ECHO, b"").await.unwrap();
    // A long idle time does not make a connection count as dead.
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let (second, _) = second(&config(), &mut callee);
    let mut taken = second.transport.id_taken();
    assert_eq!(second.call(2, ECHO, b"").await, DUPLICATE);
    assert_eq!(*taken.borrow_and_update(), Some(IdTaken { reported_by: 2 }));
    // The other lane is rejected, too.
    let bulk = second.transport.call(2, Lane::Bulk, ECHO, vec![], TIMEOUT);
    assert_eq!(bulk.await, DUPLICATE);
    first.call(2, ECHO, b"").await.unwrap();
    assert_eq!((links.dialled(), *first.transport.id_taken().borrow()), (1, None));
    assert_eq!(callee.closed("duplicate_id"), 2);
}

#[tokio::test(start_paused = true)]
async fn the_connection_of_a_dead_process_is_replaced() {
    let (first, mut callee, links) = linked(&config());
    first.call(2, ECHO, b"").await.unwrap();
    first.transport.call(2, Lane::Bulk, ECHO, vec![], TIMEOUT).await.unwrap();
    // Simulate a power cut, after which nothing closes the connection.
    links.hold(true);
    let (second, _) = second(&config(), &mut callee);
    let since = tokio::time::Instant::now();
    second.call(2, ECHO, b"").await.unwrap();
    assert_eq!(since.elapsed().as_secs(), 2);
    assert_eq!(callee.closed("replaced"), 2);
    // The first process resumes and learns that its id is taken.
    links.hold(false);
    let heard = async {
        loop {
            match first.call(2, ECHO, b"").await {
                DUPLICATE => break,
                _ => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    heard.await;
    assert!(first.transport.id_taken().borrow().is_some());
    second.call(2, ECHO, b"").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_restarted_broker_is_admitted_at_once() {
    let (first, mut callee, _links) = linked(&config());
    first.call(2, ECHO, b"").await.unwrap();
    drop(first);
    let (second, _) = second(&config(), &mut callee);
    let since = tokio::time::Instant::now();
    second.call(2, ECHO, b"").await.unwrap();
    assert!(since.elapsed() < Duration::from_millis(500), "{:?}", since.elapsed());
    assert_eq!(callee.metric("tidemark_peer_connections{made_by=\"peer\"}"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_of_the_same_process_takes_the_place_of_the_old() {
    let (first, callee, links) = linked(&config());
    first.call(2, ECHO, b"").await.unwrap();
    let silent = first.transport.call(2, Lane::Append, SILENCE, vec![], TIMEOUT);
    until(|| callee.script.held.load(Ordering::SeqCst) == 1).await;
    // The new connection arrives before the callee notices the cut.
    links.cut();
    assert!(silent.await.is_err());
    while first.call(2, ECHO, b"").await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(callee.metric("tidemark_peer_connections{made_by=\"peer\"}"), 1);
    assert_eq!(callee.script.held.load(Ordering::SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn a_second_process_that_finds_the_first_itself_is_refused() {
    let links = Arc::new(Links::default());
    let mut first = Node::new(1, config(), Arc::new(TcpDialer));
    first.serve(links.listen(2));
    // The second process has the address of broker 1 under the id 2.
    let second = Node::new(1, config(), links);
    second.transport.set_peer(2, "one", 2);
    assert_eq!(second.call(2, ECHO, b"").await, DUPLICATE);
    assert!(second.transport.id_taken().borrow().is_some());
    assert!(first.transport.id_taken().borrow().is_none());
}

#[tokio::test(start_paused = true)]
async fn the_number_of_connections_is_bounded() {
    let config = TransportConfig { connections_max: 3, ..config() };
    let links = Arc::new(Links::default());
    let mut callee = Node::new(2, config.clone(), Arc::new(TcpDialer));
    callee.serve(links.listen(2));
    let callers: Vec<_> = (10..14).map(|id| Node::new(id, config.clone(), links.clone())).collect();
    for (place, caller) in callers.iter().enumerate() {
        caller.transport.set_peer(2, "two", 2);
        let result = caller.call(2, ECHO, b"").await;
        if place < 3 {
            result.unwrap();
        } else {
            assert_eq!(result, Err(CallError::NotAdmitted { broker_id: 2, why: AdmissionError::Full }));
        }
    }
    assert_eq!(callee.closed("full"), 1);
}
