//! The list of scenarios, and a planted difference that tests the comparison.

use super::{
    api_versions, client_quotas, configs, consumer_groups, consumers_in_transactions, delete_records, features, fetch,
    fetch_sessions, group_members, group_offsets, groups, idempotence, list_offsets, metadata, owner_configs, produce,
    producing, raw, replicas, scram, topics,
};
use crate::peer::Peer;

/// A scenario, and whether it can run twice on one broker with different prefixes.
pub struct Story {
    pub name: &'static str,
    pub run: fn(&mut Peer),
    pub repeatable: bool,
}

const fn story(name: &'static str, run: fn(&mut Peer)) -> Story {
    Story { name, run, repeatable: true }
}

/// Every story.
pub const ALL: &[Story] = &[
    story("api_versions", api_versions::run),
    story("raw", raw::run),
    story("topics", topics::run),
    Story { name: "metadata", run: metadata::run, repeatable: false },
    story("metadata of topics", metadata::run_topics),
    story("replicas", replicas::run),
    story("configs", configs::run),
    Story { name: "client_quotas", run: client_quotas::run, repeatable: false },
    story("features", features::run),
    story("scram", scram::run),
    Story { name: "owner_configs", run: owner_configs::run, repeatable: false },
    story("produce", produce::run),
    story("idempotence", idempotence::run),
    story("fetch", fetch::run),
    story("fetch_sessions", fetch_sessions::run),
    story("list_offsets", list_offsets::run),
    story("delete_records", delete_records::run),
    story("groups", groups::run),
    Story { name: "groups, all of them", run: groups::run_all, repeatable: false },
    story("group_members", group_members::run),
    story("group_offsets", group_offsets::run),
    // Topic names are embedded in the members' metadata.
    Story { name: "consumer_groups", run: consumer_groups::run, repeatable: false },
    story("consumers_in_transactions", consumers_in_transactions::run),
];

/// One broker has a record that the other lacks.
pub fn plant(one: &mut Peer, two: &mut Peer) {
    for (peer, records) in [(one, 1), (two, 2)] {
        producing::create(peer, "planted", 1, &[]);
        producing::append(peer, "planted", producing::batch(records));
        peer.responses.clear();
        let request = list_offsets::request(peer, "planted", -1, -1);
        peer.ask("planted", &request, 7);
    }
}
