//! One test case for each error code of the group APIs.

use harness::requests::text;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, JoinGroupRequest, ListGroupsRequest,
    SyncGroupRequest, join_group_request::JoinGroupRequestProtocol,
};

use super::{
    broker_with,
    raw::{Group, MemberRef},
};

#[test]
fn joins_are_refused_with_kafkas_error_codes() {
    let broker = broker_with("t", 1);
    let mut group = Group::of(&broker, "group");
    let leader = group.lead(&MemberRef::outside());
    let good = group.join_request(&MemberRef::outside(), 30_000);
    let other_protocol = vec![JoinGroupRequestProtocol::default().with_name(text("other"))];
    let unknown = MemberRef { member_id: "stranger".to_owned(), ..MemberRef::outside() };
    let cases: [(&str, JoinGroupRequest, i16); 7] = [
        ("no group", good.clone().with_group_id(GroupId::default()), 24),
        ("a session too short", good.clone().with_session_timeout_ms(99), 26),
        ("a session too long", good.clone().with_session_timeout_ms(1_800_001), 26),
        ("no common protocol", good.clone().with_protocols(other_protocol), 23),
        ("no protocol at all", good.clone().with_protocols(Vec::new()), 23),
        ("another type", good.with_protocol_type(text("connect")), 23),
        ("an unknown member id", group.join_request(&unknown, 30_000), 25),
    ];
    for (case, request, code) in cases {
        for version in [0, 1, 2, 3, 5, 6, 7, 8, 9] {
            let joined = group.connection.ask(&request, version);
            assert_eq!((joined.error_code, joined.generation_id), (code, -1), "{case}, version {version}");
            assert_eq!((joined.members.len(), &joined.member_id), (0, &request.member_id), "{case}, version {version}");
        }
    }
    assert_eq!(group.heartbeat(&leader), 0, "the rejected requests did not change the group");
}

#[test]
fn a_member_is_given_an_id_first_from_version_4_on() {
    let broker = broker_with("t", 1);
    for version in 0..=9 {
        let mut group = Group::of(&broker, &format!("group-{version}"));
        let joined = group.join(&MemberRef::outside(), version);
        let expected = if version < 4 { (0, 1) } else { (79, -1) };
        assert_eq!((joined.error_code, joined.generation_id), expected, "version {version}");
        assert!(joined.member_id.starts_with("tidemark-tests-"), "{joined:?}");
        if version < 4 {
            continue;
        }
        let member_id = joined.member_id.to_string();
        let joined = group.join(&MemberRef { member_id, ..MemberRef::outside() }, version);
        assert_eq!((joined.error_code, joined.generation_id, &joined.leader), (0, 1, &joined.member_id), "{version}");
        assert_eq!((joined.protocol_name.as_deref(), joined.members.len()), (Some("range"), 1), "version {version}");
    }
}

#[test]
fn members_are_refused_with_kafkas_error_codes() {
    let broker = broker_with("t", 1);
    let mut group = Group::of(&broker, "group");
    let unknown = MemberRef { member_id: "unknown".to_owned(), generation: 1, instance: None };
    assert_eq!((group.heartbeat(&unknown), group.sync(&unknown, &[]).error_code), (25, 25), "no such group");
    let leader = group.lead(&MemberRef::outside());
    let later = MemberRef { generation: 2, ..leader.clone() };
    assert_eq!((group.heartbeat(&unknown), group.heartbeat(&later)), (25, 22));
    assert_eq!((group.sync(&unknown, &[]).error_code, group.sync(&later, &[]).error_code), (25, 22));
    assert_eq!((group.leave(&unknown).1, group.leave(&MemberRef::instance("nobody")).1), (vec![25], vec![25]));
    assert_eq!(group.commit("t", &[(0, 1, None)]), [25], "only members may commit to a group that has members");
    assert_eq!(group.commit_as(&unknown, "t", &[(0, 1, None)]), [25]);
    assert_eq!(group.commit_as(&later, "t", &[(0, 1, None)]), [22]);
    assert_eq!(group.delete(), 68);
    // The subscription cannot be parsed, so no offset may be deleted.
    let protocol = SyncGroupRequest::default().with_group_id(GroupId(text("group"))).with_generation_id(1);
    let sync = protocol.with_member_id(text(&leader.member_id));
    assert_eq!(group.connection.ask(&sync, 5).error_code, 23, "from version 5 on the protocol is named");
    let named = sync.with_protocol_type(Some(text("consumer"))).with_protocol_name(Some(text("other")));
    assert_eq!(group.connection.ask(&named, 5).error_code, 23);
    let named = named.with_protocol_name(Some(text("range")));
    assert_eq!(group.connection.ask(&named, 5).error_code, 0);
}

#[test]
fn commits_are_validated_by_partition() {
    let broker = broker_with("t", 2);
    let mut group = Group::of(&broker, "group");
    let long = "x".repeat(4097);
    let committed = group.commit("t", &[(0, 1, Some(&long)), (1, 2, Some(&long[..4096])), (2, 3, None)]);
    let mut codes = committed.clone();
    codes.sort_unstable();
    assert_eq!(codes, [0, 3, 12], "{committed:?}");
    assert_eq!(group.commit("nope", &[(0, 1, None)]), [3]);
    let member = MemberRef { member_id: "member".to_owned(), generation: 3, instance: None };
    assert_eq!(Group::of(&broker, "none").commit_as(&member, "t", &[(0, 1, None)]), [22], "no such group");
}

#[test]
fn unknown_groups_are_reported_as_in_kafka() {
    let broker = broker_with("t", 1);
    let mut group = Group::of(&broker, "nobody");
    for version in 0..=6 {
        let described = group.describe(version);
        let expected = if version < 6 { (0, "Dead") } else { (69, "Dead") };
        assert_eq!((described.error_code, &*described.group_state), expected, "version {version}");
        assert_eq!((described.members.len(), &*described.group_id.0), (0, "nobody"));
    }
    for version in 0..=2 {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("nobody"))]);
        assert_eq!(group.connection.ask(&request, version).results[0].error_code, 69, "version {version}");
    }
    assert_eq!(group.delete_offsets("t", &[0]).0, 69);
    for version in 0..=5 {
        let listed = group.connection.ask(&ListGroupsRequest::default(), version);
        assert_eq!((listed.error_code, listed.groups.len()), (0, 0), "version {version}");
    }
}

#[test]
fn groups_are_listed_by_state_and_type() {
    let broker = broker_with("t", 1);
    let mut group = Group::of(&broker, "stable");
    group.lead(&MemberRef::outside());
    assert_eq!(Group::of(&broker, "empty").commit("t", &[(0, 1, None)]), [0]);
    let mut listed = |states: &[&str], types: &[&str]| -> Vec<String> {
        let texts = |all: &[&str]| all.iter().map(|one| text(one)).collect::<Vec<_>>();
        let request = ListGroupsRequest::default().with_states_filter(texts(states)).with_types_filter(texts(types));
        let response = group.connection.ask(&request, 5);
        assert_eq!(response.error_code, 0);
        let shown = response.groups.iter().map(|g| format!("{} {} {}", g.group_id.0, g.group_state, g.group_type));
        let mut shown: Vec<_> = shown.collect();
        shown.sort();
        shown
    };
    assert_eq!(listed(&[], &[]), ["empty Empty classic", "stable Stable classic"]);
    assert_eq!(listed(&["Stable"], &[]), ["stable Stable classic"]);
    assert_eq!(listed(&["Empty", "Dead"], &["classic"]), ["empty Empty classic"]);
    assert_eq!(listed(&[], &["consumer"]), [""; 0]);
    let request = DescribeGroupsRequest::default()
        .with_groups(vec![GroupId(text("stable")), GroupId(text("empty"))])
        .with_include_authorized_operations(true);
    let described = group.connection.ask(&request, 5).groups;
    let shown = |at: usize| (&*described[at].group_state, described[at].authorized_operations);
    assert_eq!((shown(0), shown(1)), (("Stable", 3400), ("Empty", 3400)));
    let member = &described[0].members[0];
    assert_eq!((&*member.client_id, &*member.client_host), ("tidemark-tests", "/127.0.0.1"));
    assert_eq!(
        (&member.member_metadata[..], &member.member_assignment[..]),
        ([0, 1].as_slice(), b"assigned".as_slice())
    );
}

#[test]
fn there_is_no_separate_share_coordinator() {
    let broker = broker_with("t", 1);
    let mut connection = Group::of(&broker, "group").connection;
    for (kind, version, code) in [(0, 6, 0), (1, 2, 0), (1, 6, 0), (2, 5, 42), (2, 6, 15)] {
        let keys = vec![text("a"), text("b")];
        let request = FindCoordinatorRequest::default().with_key_type(kind);
        if version < 4 {
            let found = connection.ask(&request.with_key(text("a")), version);
            assert_eq!(found.error_code, code, "kind {kind}, version {version}");
            continue;
        }
        let found = connection.ask(&request.with_coordinator_keys(keys.clone()), version).coordinators;
        assert_eq!(found.iter().map(|one| one.key.clone()).collect::<Vec<_>>(), keys);
        assert!(found.iter().all(|one| one.error_code == code), "kind {kind}, version {version}: {found:?}");
        let existing = i32::from(broker.kafka().port());
        assert!(found.iter().all(|one| one.port == if code == 0 { existing } else { -1 }), "{found:?}");
    }
}
