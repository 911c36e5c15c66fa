//! Streams groups: invalid heartbeats, internal topics, rebalances, commits, static members and other protocols.

use harness::streams::{beat, join};
use kafka_protocol::messages::{GroupId, ListGroupsRequest};
use tidemark_client::wire::{
    newest::DeleteGroupsRequestV3,
    streams::{StreamsGroupHeartbeatRequest as Request, *},
};

use super::{
    group_members::Member, group_offsets::commit, producing::create_for_groups, share_groups::other_protocols,
};
use crate::peer::Peer;

pub fn run(peer: &mut Peer) {
    refusals(peer);
    rebalances(peer);
    static_members(peer);
}

/// Each broker has its own words for a status, and its own numbers for the versions of endpoints.
fn ask(peer: &mut Peer, case: &str, request: &Request) -> StreamsGroupHeartbeatResponse {
    let mut response = peer.prepare(request, 1);
    response.status.iter_mut().flatten().for_each(|status| status.detail.clear());
    response.endpoints_epoch = 0;
    response.endpoints.take_if(|all| all.is_empty());
    peer.keep_text(&format!("StreamsGroupHeartbeat, {case}"), &format!("{response:?}"), 0);
    response
}

fn describe(peer: &mut Peer, case: &str, group: &str) {
    for version in [0, 1] {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group.into()],
            includes_operations: true,
            includes_description: true,
        };
        // The comparison takes a field with the name `epoch` for a leader epoch.
        let text = format!("{:?}", peer.prepare(&request, version)).replace(" epoch:", " own_epoch:");
        peer.keep_text(&format!("StreamsGroupDescribe v{version}, {case}"), &text, 0);
    }
}

fn part(request: &mut Request) -> &mut Subtopology {
    &mut request.topology.as_mut().unwrap().subtopologies[0]
}

fn refusals(peer: &mut Peer) {
    let name = peer.text("refused");
    peer.await_group("refused");
    let mut with = |case, change: fn(&mut Request)| {
        let mut request = join(&name, "a", &name);
        change(&mut request);
        ask(peer, case, &request);
    };
    with("no member id", |request| request.member_id.clear());
    with("an empty rack", |request| request.rack_id = Some(String::new()));
    with("no topology", |request| request.topology = None);
    with("no timeout", |request| request.rebalance_timeout_ms = -1);
    with("no standby tasks", |request| request.standby_tasks = None);
    with("a late topology", |request| request.member_epoch = 3);
    with("a pattern", |request| part(request).source_regexes.push("a.*".into()));
    with("a topic of the broker", |request| part(request).source_topics.push("__consumer_offsets".into()));
    with("an invalid name", |request| part(request).source_topics.push("a b".into()));
    with("a changelog with partitions", |request| {
        part(request).changelogs.push(InternalTopic { name: "log".into(), partitions: 2, ..Default::default() })
    });
    for epoch in [-3, -2, -1, 4] {
        ask(peer, &format!("no group, epoch {epoch}"), &beat(&name, "a", epoch));
    }
    describe(peer, "no group", &name);
}

fn rebalances(peer: &mut Peer) {
    let (name, log) = (peer.text("app"), peer.text("app-log"));
    let joining = |member| {
        let mut request = join(&name, member, &name);
        part(&mut request).changelogs.push(InternalTopic { name: log.to_string(), ..Default::default() });
        request
    };
    peer.await_group("app");
    create_for_groups(peer, "app", 2);
    let epoch = ask(peer, "the changelog is missing", &joining("a")).member_epoch;
    peer.await_topic("app-log", 2);
    let epoch = harness::eventually("the tasks", crate::peer::TIMEOUT, || {
        Some(peer.prepare(&beat(&name, "a", epoch), 0).member_epoch).filter(|next| *next > epoch)
    });
    describe(peer, "one member", &name);
    ask(peer, "no change", &beat(&name, "a", epoch));
    ask(peer, "a future epoch", &beat(&name, "a", 99));
    ask(peer, "a stranger", &beat(&name, "x", epoch));
    ask(peer, "another topology", &join(&name, "c", &name));
    let next = ask(peer, "a second member", &joining("b")).member_epoch;
    let kept = ask(peer, "the first must give up a task", &beat(&name, "a", epoch)).active_tasks;
    peer.ask("ListGroups, a streams group", &ListGroupsRequest::default(), 5);
    ask(peer, "it has done so", &Request { member_epoch: epoch, topology: None, active_tasks: kept, ..joining("a") });
    ask(peer, "the second gets the task", &beat(&name, "b", next));
    for (id, generation, partition) in
        [("a", next, 0), ("a", epoch, 0), ("a", epoch, 1), ("a", 1, 0), ("a", 99, 0), ("x", next, 0), ("", -1, 0)]
    {
        let request =
            commit(peer, "app", &Member { id: id.into(), generation, instance: None }, &[("app", partition, 1)]);
        peer.ask(&format!("OffsetCommit, '{id}' in epoch {generation} for task {partition}"), &request, 9);
    }
    other_protocols(peer, &GroupId(name.clone()));
    let delete = DeleteGroupsRequestV3 { groups: vec![name.to_string()] };
    peer.ask("DeleteGroups, with members", &delete, 3);
    ask(peer, "a member fails", &Request { shuts_down: true, ..beat(&name, "a", -1) });
    ask(peer, "the other must stop", &beat(&name, "b", next));
    ask(peer, "the last leaves", &beat(&name, "b", -1));
    describe(peer, "an empty group", &name);
    peer.ask("DeleteGroups, without members", &delete, 3);
    ask(peer, "the source is missing", &join(&name, "a", "absent"));
    describe(peer, "the source is missing", &name);
}

fn static_members(peer: &mut Peer) {
    let name = peer.text("static");
    peer.await_group("static");
    create_for_groups(peer, "static", 2);
    let as_static = |request| Request { instance_id: Some("box".into()), process_id: Some("p".into()), ..request };
    let offsets =
        commit(peer, "static", &Member { id: String::new(), generation: -1, instance: None }, &[("static", 0, 1)]);
    peer.ask("OffsetCommit, before the group is a streams group", &offsets, 9);
    let epoch = ask(peer, "a static member joins", &as_static(join(&name, "a", &name))).member_epoch;
    ask(peer, "its twin joins", &as_static(join(&name, "b", &name)));
    ask(peer, "it will return", &as_static(beat(&name, "a", -2)));
    describe(peer, "a static member is away", &name);
    ask(peer, "it returns", &as_static(join(&name, "b", &name)));
    ask(peer, "its previous id", &as_static(beat(&name, "a", epoch)));
    ask(peer, "it leaves for good", &as_static(beat(&name, "b", -1)));
    let endpoint = Some(Endpoint { host: "app".into(), port: 50_000 });
    ask(peer, "a member answers queries", &Request { endpoint, endpoints_epoch: -1, ..join(&name, "c", &name) });
}
