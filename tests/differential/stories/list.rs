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
    pub tell: fn(&mut Peer),
    pub repeatable: bool,
}

const fn story(name: &'static str, tell: fn(&mut Peer)) -> Story {
    Story { name, tell, repeatable: true }
}

/// Every story.
pub const ALL: &[Story] = &[
    story("api_versions", api_versions::tell),
    story("raw", raw::tell),
    story("topics", topics::tell),
    Story { name: "metadata", tell: metadata::tell, repeatable: false },
    story("metadata of topics", metadata::tell_topics),
    story("replicas", replicas::tell),
    story("configs", configs::tell),
    Story { name: "client_quotas", tell: client_quotas::tell, repeatable: false },
    story("features", features::tell),
    story("scram", scram::tell),
    Story { name: "owner_configs", tell: owner_configs::tell, repeatable: false },
    story("produce", produce::tell),
    story("idempotence", idempotence::tell),
    story("fetch", fetch::tell),
    story("fetch_sessions", fetch_sessions::tell),
    story("list_offsets", list_offsets::tell),
    story("delete_records", delete_records::tell),
    story("groups", groups::tell),
    Story { name: "groups, all of them", tell: groups::tell_all, repeatable: false },
    story("group_members", group_members::tell),
    story("group_offsets", group_offsets::tell),
    // Topic names are embedded in the members' metadata.
    Story { name: "consumer_groups", tell: consumer_groups::tell, repeatable: false },
    story("consumers_in_transactions", consumers_in_transactions::tell),
];

/// One broker has a record that the other lacks.
pub fn plant(one: &mut Peer, two: &mut Peer) {
    for (peer, records) in [(one, 1), (two, 2)] {
        producing::create(peer, "planted", 1, &[]);
        producing::append(peer, "planted", producing::batch(records));
        peer.answers.clear();
        let request = list_offsets::request(peer, "planted", -1, -1);
        peer.ask("planted", &request, 7);
    }
}
