//! Tests how the agent reacts to each response of the controller.

use super::*;
use crate::metadata::{Endpoint, MetadataRecord, first_replicas};

const ME: i32 = 2;
const TOPIC: Uuid = Uuid::from_u128(1);

fn agent() -> Agent {
    let endpoint = |port| Endpoint { host: "h".into(), port };
    Agent::new(Registration {
        broker_id: ME,
        incarnation: Uuid::from_u128(9),
        directory_id: Uuid::from_u128(8),
        cluster_id: "c".into(),
        client: endpoint(1),
        listeners: Vec::new(),
        raft: endpoint(2),
        rack: None,
    })
}

fn sent(agent: &mut Agent, image: &Image, led: &[Leadership], now_ms: i64) -> Request {
    match agent.next(&View { now_ms, image, metadata_offset: 7, led }) {
        Step::Send(request) => request,
        Step::WaitUntil(at) => panic!("nothing to send before {at}"),
    }
}

fn waits(agent: &mut Agent, image: &Image, led: &[Leadership], now_ms: i64) -> i64 {
    match agent.next(&View { now_ms, image, metadata_offset: 7, led }) {
        Step::Send(request) => panic!("{request:?}"),
        Step::WaitUntil(at) => at,
    }
}

fn registered() -> Agent {
    let (mut agent, image) = (agent(), Image::default());
    let request = sent(&mut agent, &image, &[], 0);
    assert!(matches!(request, Request::Register(_)));
    assert_eq!(waits(&mut agent, &image, &[], 1), i64::MAX, "one at a time");
    agent.on_response(&request, Some(ControllerReply::Done), 10);
    agent
}

fn on_heartbeat(agent: &mut Agent, fenced: bool, may_stop: bool, now_ms: i64) {
    let request = sent(agent, &Image::default(), &[], now_ms);
    assert!(matches!(request, Request::Heartbeat(Heartbeat { metadata_offset: 7, .. })), "{request:?}");
    agent.on_response(&request, Some(ControllerReply::Heartbeat { fenced, may_stop }), now_ms);
}

#[test]
fn a_broker_registers_catches_up_and_sends_heartbeats() {
    let (mut agent, image) = (registered(), Image::default());
    on_heartbeat(&mut agent, true, false, 10);
    assert!(agent.is_fenced());
    on_heartbeat(&mut agent, false, false, 10 + RETRY_MS);
    assert!(!agent.is_fenced());
    assert_eq!(waits(&mut agent, &image, &[], 300), 10 + RETRY_MS + HEARTBEAT_MS);
}

#[test]
fn requests_are_retried_and_a_lost_registration_is_repeated() {
    let (mut agent, image) = (registered(), Image::default());
    for response in [None, Some(ControllerReply::Refused(RejectionReason::NotController { leader: Some(3) }))] {
        let at = agent.pause_until_ms.max(10);
        let request = sent(&mut agent, &image, &[], at);
        agent.on_response(&request, response, at);
        assert_eq!(waits(&mut agent, &image, &[], at + 1), at + RETRY_MS);
    }
    assert_eq!(agent.controller_hint(), Some(3));
    let request = sent(&mut agent, &image, &[], 1000);
    agent.on_response(&request, Some(ControllerReply::Refused(RejectionReason::NotRegistered)), 1000);
    assert!(matches!(sent(&mut agent, &image, &[], 1000), Request::Register(_)));
}

#[test]
fn a_duplicate_broker_id_is_reported_until_it_is_resolved() {
    let (mut agent, image) = (agent(), Image::default());
    let request = sent(&mut agent, &image, &[], 0);
    agent.on_response(&request, Some(ControllerReply::Refused(RejectionReason::DuplicateBroker)), 0);
    assert_eq!(waits(&mut agent, &image, &[], 1), HEARTBEAT_MS);
    let request = sent(&mut agent, &image, &[], HEARTBEAT_MS);
    agent.on_response(&request, Some(ControllerReply::Refused(RejectionReason::DuplicateBroker)), HEARTBEAT_MS);
    assert_eq!(agent.refused(), Some((&RejectionReason::DuplicateBroker, 0)), "since the first time");
    let request = sent(&mut agent, &image, &[], 2 * HEARTBEAT_MS);
    agent.on_response(&request, Some(ControllerReply::Done), 2 * HEARTBEAT_MS);
    assert_eq!(agent.refused(), None);
}

/// Builds a topic with two partitions, each on broker 1 and on this broker.
fn image_of_two(replicas: &[Replica]) -> Image {
    let mut image = Image::default();
    image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC, name: "t".into() });
    for partition in 0..2 {
        let replicas = replicas.to_vec();
        image.apply(&MetadataRecord::CreatePartition { topic_id: TOPIC, partition, replicas });
    }
    image
}

#[test]
fn only_what_the_metadata_does_not_know_is_reported() {
    let (mut agent, replicas) = (registered(), first_replicas(&[1, ME]));
    let mut image = image_of_two(&replicas);
    on_heartbeat(&mut agent, false, false, 10);
    let state = |partition, leader_epoch| MetadataRecord::PartitionState {
        topic_id: TOPIC,
        partition,
        leader: ME,
        leader_epoch,
        isr: vec![1, ME],
    };
    image.apply(&state(0, 4));
    let led = [0, 1].map(|partition| Leadership {
        topic_id: TOPIC,
        partition,
        leader_epoch: 4,
        isr: vec![1, ME],
        members: replicas.clone(),
    });
    let request = sent(&mut agent, &image, &led, 20);
    let Request::Report { leaderships, .. } = &request else { panic!("{request:?}") };
    assert_eq!(leaderships, &led[1..]);
    agent.on_response(&request, Some(ControllerReply::Done), 20);
    assert_eq!(waits(&mut agent, &image, &led, 21), 20 + REPORT_REPEAT_MS, "the report is on its way into the image");
    image.apply(&state(1, 4));
    assert_eq!(waits(&mut agent, &image, &led, 20 + REPORT_REPEAT_MS), 10 + HEARTBEAT_MS);
}

#[test]
fn new_reports_do_not_wait_for_earlier_ones_to_be_applied() {
    let (mut agent, members) = (registered(), first_replicas(&[1, ME]));
    let image = image_of_two(&members);
    on_heartbeat(&mut agent, false, false, 10);
    let led = [0, 1].map(|partition| Leadership {
        topic_id: TOPIC,
        partition,
        leader_epoch: 1,
        isr: vec![ME],
        members: members.clone(),
    });
    let reported = |request: &Request| match request {
        Request::Report { leaderships, .. } => leaderships.clone(),
        other => panic!("{other:?}"),
    };
    let request = sent(&mut agent, &image, &led[..1], 20);
    agent.on_response(&request, Some(ControllerReply::Done), 20);
    let request = sent(&mut agent, &image, &led, 21);
    assert_eq!(reported(&request), led[1..]);
    agent.on_response(&request, Some(ControllerReply::Done), 22);
    assert_eq!(waits(&mut agent, &image, &led, 23), 20 + REPORT_REPEAT_MS);
    assert_eq!(
        reported(&sent(&mut agent, &image, &led, 20 + REPORT_REPEAT_MS)),
        led[..1],
        "the report never reached the image"
    );
}

#[test]
fn a_heartbeat_goes_before_any_number_of_reports() {
    let (mut agent, mut image) = (registered(), Image::default());
    image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC, name: "t".into() });
    let replicas = first_replicas(&[ME]);
    let mut led = Vec::new();
    for partition in 0..REPORTED_MAX as i32 + 3 {
        image.apply(&MetadataRecord::CreatePartition { topic_id: TOPIC, partition, replicas: replicas.clone() });
        let members = replicas.clone();
        led.push(Leadership { topic_id: TOPIC, partition, leader_epoch: 0, isr: vec![ME], members });
    }
    let request = sent(&mut agent, &image, &led, 10);
    assert!(matches!(request, Request::Heartbeat(_)));
    agent.on_response(&request, Some(ControllerReply::Heartbeat { fenced: false, may_stop: false }), 10);
    let Request::Report { leaderships, .. } = sent(&mut agent, &image, &led, 10) else { panic!() };
    assert_eq!(leaderships.len(), REPORTED_MAX);
}

#[test]
fn heartbeats_go_between_any_number_of_damaged_logs() {
    let (mut agent, image) = (registered(), Image::default());
    agent.replace((0..1000).map(|partition| (TOPIC, partition, Replica::new(ME, 0))));
    let (mut beats, mut requested, mut now_ms) = (0, 0, 10);
    while requested < 1000 {
        let request = sent(&mut agent, &image, &[], now_ms);
        now_ms += 10;
        let refused = RejectionReason::Failed("too few others".into());
        let response = match request {
            Request::Heartbeat(_) => ControllerReply::Heartbeat { fenced: false, may_stop: false },
            _ => ControllerReply::Refused(refused),
        };
        beats += i64::from(matches!(request, Request::Heartbeat(_)));
        requested += i32::from(matches!(request, Request::ReplaceReplica { .. }));
        agent.on_response(&request, Some(response), now_ms);
    }
    assert!(beats >= now_ms / (HEARTBEAT_MS + 100), "{beats} in {now_ms} ms");
}

#[test]
fn shutdown_is_requested_until_it_is_granted() {
    let mut agent = registered();
    on_heartbeat(&mut agent, false, false, 10);
    agent.stop();
    let request = sent(&mut agent, &Image::default(), &[], 20);
    assert!(matches!(request, Request::Heartbeat(Heartbeat { wants_shutdown: true, .. })));
    agent.on_response(&request, Some(ControllerReply::Heartbeat { fenced: false, may_stop: false }), 20);
    assert!(!agent.may_stop());
    on_heartbeat(&mut agent, true, true, 20 + RETRY_MS);
    assert!(agent.may_stop());
}
