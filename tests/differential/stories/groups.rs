//! FindCoordinator, DescribeGroups, ListGroups and DeleteGroups in every version.

use harness::requests::text;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest,
};

use super::{
    group_members::{Member, join, lead},
    group_offsets::commit,
    producing::create,
};
use crate::peer::Peer;

pub fn run(peer: &mut Peer) {
    coordinators(peer);
    create(peer, "grouped", 2, &[]);
    for group in ["stable", "simple", "nobody", "leaving"] {
        peer.await_group(group);
    }
    lead(peer, "stable", &Member::new());
    let (leader, _) = lead(peer, "leaving", &Member::new());
    let request = commit(peer, "simple", &Member::outside(), &[("grouped", 0, 5)]);
    peer.ask("OffsetCommit, a group without members", &request, 8);
    let all = ["stable", "simple", "nobody"];
    for version in 0..=6 {
        let groups = |names: &[&str]| names.iter().map(|name| id(peer, name)).collect::<Vec<_>>();
        let mut request = DescribeGroupsRequest::default().with_groups(groups(&all));
        if version >= 3 {
            request = request.with_include_authorized_operations(true);
        }
        peer.ask(&format!("DescribeGroups v{version}"), &request, version);
    }
    let unnamed = DescribeGroupsRequest::default().with_groups(vec![id(peer, "")]);
    peer.ask("DescribeGroups, an empty name", &unnamed, 5);
    let twice = vec![id(peer, "stable"), id(peer, "stable")];
    peer.ask("DescribeGroups, one twice", &DescribeGroupsRequest::default().with_groups(twice), 5);
    peer.ask("DescribeGroups, none", &DescribeGroupsRequest::default(), 5);
    for version in 0..=2 {
        let groups = ["stable", "nobody"].map(|name| id(peer, name)).to_vec();
        let request = DeleteGroupsRequest::default().with_groups_names(groups);
        peer.ask(&format!("DeleteGroups v{version}"), &request, version);
    }
    let delete = |peer: &mut Peer, case: &str, groups: &[&str]| {
        let groups = groups.iter().map(|name| id(peer, name)).collect();
        peer.ask(case, &DeleteGroupsRequest::default().with_groups_names(groups), 2);
    };
    delete(peer, "DeleteGroups, one without members", &["simple"]);
    delete(peer, "DeleteGroups, one that is gone", &["simple"]);
    delete(peer, "DeleteGroups, an empty name", &[""]);
    delete(peer, "DeleteGroups, one twice", &["nobody", "nobody"]);
    let request = leader.leave(peer, "leaving");
    peer.ask("LeaveGroup, the last", &request, 4);
    let described = DescribeGroupsRequest::default().with_groups(vec![id(peer, "leaving")]);
    peer.ask("DescribeGroups, one whose members have left", &described, 5);
    let joins = join(peer, "leaving", &Member::new());
    let (joined, _) = lead(peer, "leaving", &Member::new());
    peer.ask("DescribeGroups, one that has members again", &described, 5);
    let request = joined.leave(peer, "leaving");
    peer.ask("LeaveGroup, the last again", &request, 4);
    delete(peer, "DeleteGroups, one whose members have left", &["leaving"]);
    peer.ask("JoinGroup, one that was deleted", &joins, 3);
}

fn id(peer: &Peer, name: &str) -> GroupId {
    GroupId(if name.is_empty() { text("") } else { peer.text(name) })
}

fn coordinators(peer: &mut Peer) {
    peer.await_group("found");
    for version in 0..=6 {
        let request = match version {
            ..=3 => FindCoordinatorRequest::default().with_key(peer.text("found")),
            _ => FindCoordinatorRequest::default().with_coordinator_keys(vec![peer.text("found"), text("")]),
        };
        peer.ask(&format!("FindCoordinator v{version}"), &request, version);
    }
    for (case, kind, version) in [("an unknown kind", 9, 4), ("an unknown kind", 9, 2), ("a share group's", 2, 5)] {
        let request = FindCoordinatorRequest::default().with_key_type(kind);
        let request = match version {
            ..=3 => request.with_key(peer.text("found")),
            _ => request.with_coordinator_keys(vec![peer.text("found")]),
        };
        peer.ask(&format!("FindCoordinator v{version}, {case}"), &request, version);
    }
    let empty = FindCoordinatorRequest::default();
    peer.ask("FindCoordinator v4, no key", &empty, 4);
    peer.ask("FindCoordinator v3, an empty key", &empty, 3);
}

/// The requests that list all groups.
pub fn run_all(peer: &mut Peer) {
    for version in 0..=5 {
        peer.ask(&format!("ListGroups v{version}"), &ListGroupsRequest::default(), version);
    }
    let filters: [(&str, &[&str], &[&str]); 8] = [
        ("by state", &["Stable"], &[]),
        ("by two states", &["Stable", "Empty"], &[]),
        ("by a state in small letters", &["stable"], &[]),
        ("by an unknown state", &["Nothing"], &[]),
        ("by type", &[], &["classic"]),
        ("by a type in capitals", &[], &["CLASSIC"]),
        ("by another type", &[], &["consumer"]),
        ("by an unknown type", &[], &["nothing"]),
    ];
    for (case, states, types) in filters {
        let texts = |all: &[&str]| all.iter().map(|one| text(one)).collect();
        let request = ListGroupsRequest::default().with_states_filter(texts(states)).with_types_filter(texts(types));
        peer.ask(&format!("ListGroups, {case}"), &request, 5);
    }
}
