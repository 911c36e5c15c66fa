//! DescribeClientQuotas, AlterClientQuotas, ListConfigResources and AlterReplicaLogDirs. This runs only once per
//! broker, because the results are not scoped by a topic prefix.

use harness::{requests::text, until};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterReplicaLogDirsRequest, DescribeClientQuotasRequest, ListConfigResourcesRequest,
    TopicName,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
    describe_client_quotas_request::ComponentData,
};

use super::producing::create;
use crate::peer::Peer;

type Entity<'a> = &'a [(&'a str, Option<&'a str>)];
/// Parts of a filter: a type, how it matches, and a name.
type Filter<'a> = &'a [(&'a str, i8, Option<&'a str>)];
/// A key with its new value, or `None` to remove it.
type Op<'a> = (&'a str, Option<f64>);

fn entry(entity: Entity, ops: &[Op]) -> EntryData {
    let part = |(kind, name): &(&str, Option<&str>)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    };
    let op = |(key, value): &Op| {
        OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none())
    };
    EntryData::default().with_entity(entity.iter().map(part).collect()).with_ops(ops.iter().map(op).collect())
}

fn alter(entries: Vec<EntryData>) -> AlterClientQuotasRequest {
    AlterClientQuotasRequest::default().with_entries(entries)
}

fn describe(components: Filter, strict: bool) -> DescribeClientQuotasRequest {
    let components = components.iter().map(|(kind, how, name)| {
        ComponentData::default().with_entity_type(text(kind)).with_match_type(*how).with_match(name.map(text))
    });
    DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(strict)
}

pub fn run(peer: &mut Peer) {
    let user: Entity = &[("user", Some("ann"))];
    peer.ask("AlterClientQuotas v0, set", &alter(vec![entry(user, &[("producer_byte_rate", Some(1e6))])]), 0);
    peer.ask("AlterClientQuotas v1, set", &alter(vec![entry(user, &[("request_percentage", Some(12.5))])]), 1);
    let defaults: Entity = &[("user", None), ("client-id", Some("c"))];
    peer.ask("AlterClientQuotas, a pair", &alter(vec![entry(defaults, &[("consumer_byte_rate", Some(7.0))])]), 1);
    let address: Entity = &[("ip", Some("127.0.0.9"))];
    peer.ask("AlterClientQuotas, ip", &alter(vec![entry(address, &[("connection_creation_rate", Some(9.0))])]), 1);
    refused(peer);
    let tried = alter(vec![entry(user, &[("consumer_byte_rate", Some(5.0))])]).with_validate_only(true);
    peer.ask("AlterClientQuotas, validate only", &tried, 1);
    await_quotas(peer, 2);
    described(peer);
    peer.ask("AlterClientQuotas, remove", &alter(vec![entry(user, &[("producer_byte_rate", None)])]), 1);
    peer.ask("AlterClientQuotas, remove what is not there", &alter(vec![entry(user, &[("nope", None)])]), 1);
    await_quotas(peer, 1);
    peer.ask("DescribeClientQuotas, after a removal", &describe(&[("user", 0, Some("ann"))], true), 1);
    peer.ask("AlterClientQuotas, remove the last", &alter(vec![entry(user, &[("request_percentage", None)])]), 1);
    await_quotas(peer, 0);
    peer.ask("DescribeClientQuotas, after all were removed", &describe(&[("user", 0, Some("ann"))], true), 1);
    listed(peer);
    moved(peer);
}

/// Waits for a quota change, which Kafka applies shortly after it responds.
fn await_quotas(peer: &mut Peer, count: usize) {
    until("the quotas are known", || {
        let found = peer.prepare(&describe(&[("user", 0, Some("ann"))], true), 1).entries.unwrap_or_default();
        found.iter().map(|entry| entry.values.len()).sum::<usize>() == count
    });
}

/// Moves replicas to a nonexistent directory, because the real ones have different names on the two brokers.
fn moved(peer: &mut Peer) {
    create(peer, "lying", 2, &[]);
    let topic = |name| AlterReplicaLogDirTopic::default().with_name(TopicName(name)).with_partitions(vec![0, 1, 7]);
    let dir = AlterReplicaLogDir::default()
        .with_path(text("/nowhere/at/all"))
        .with_topics(vec![topic(peer.text("lying")), topic(peer.text("nobody"))]);
    for version in 1..=2 {
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir.clone()]);
        peer.ask(&format!("AlterReplicaLogDirs v{version}, no such directory"), &request, version);
    }
    peer.ask("AlterReplicaLogDirs, none", &AlterReplicaLogDirsRequest::default(), 2);
}

fn refused(peer: &mut Peer) {
    let user: Entity = &[("user", Some("bob"))];
    let rate: &[Op] = &[("producer_byte_rate", Some(1.0))];
    let cases: &[(&str, Vec<EntryData>)] = &[
        ("no entity", vec![entry(&[], rate)]),
        ("an unknown type", vec![entry(&[("group", None)], rate)]),
        ("an empty name", vec![entry(&[("user", Some(""))], rate)]),
        ("ip with a user", vec![entry(&[("ip", None), ("user", None)], rate)]),
        ("no address", vec![entry(&[("ip", Some("no address"))], &[("connection_creation_rate", Some(1.0))])]),
        ("another entity's key", vec![entry(&[("ip", None)], rate)]),
        ("an unknown key", vec![entry(user, &[("nope", Some(1.0))])]),
        ("zero", vec![entry(user, &[("producer_byte_rate", Some(0.0))])]),
        ("a fraction", vec![entry(user, &[("producer_byte_rate", Some(1.5))])]),
        ("too large", vec![entry(user, &[("producer_byte_rate", Some(1e30))])]),
        ("a key twice", vec![entry(user, &[rate[0], rate[0]])]),
        ("an entity twice", vec![entry(user, rate), entry(user, rate)]),
        ("a bad one beside a good one", vec![entry(&[("user", Some("eve"))], rate), entry(&[], rate)]),
        ("none", vec![]),
    ];
    for (what, entries) in cases {
        peer.ask(&format!("AlterClientQuotas, {what}"), &alter(entries.clone()), 1);
    }
}

fn described(peer: &mut Peer) {
    let any_user = [("user", 2, None)];
    for version in 0..=1 {
        peer.ask(
            &format!("DescribeClientQuotas v{version}, exact"),
            &describe(&[("user", 0, Some("ann"))], true),
            version,
        );
    }
    let cases: &[(&str, Filter, bool)] = &[
        ("any user", &any_user, false),
        ("any user alone", &any_user, true),
        ("a default", &[("user", 1, None)], false),
        ("a pair", &[("user", 1, None), ("client-id", 2, None)], true),
        ("an address", &[("ip", 0, Some("127.0.0.9"))], true),
        ("all", &[], false),
        ("nobody", &[], true),
        ("an empty type", &[("", 0, Some("x"))], false),
        ("an unknown type", &[("group", 0, Some("x"))], false),
        ("a type twice", &[("user", 2, None), ("user", 1, None)], false),
        ("exact without a name", &[("user", 0, None)], false),
        ("default with a name", &[("user", 1, Some("x"))], false),
        ("any with a name", &[("user", 2, Some("x"))], false),
        ("an unknown match", &[("user", 3, None)], false),
        ("ip with a user", &[("ip", 2, None), ("user", 2, None)], false),
    ];
    for (what, components, strict) in cases {
        peer.ask(&format!("DescribeClientQuotas, {what}"), &describe(components, *strict), 1);
    }
}

fn listed(peer: &mut Peer) {
    peer.ask("ListConfigResources v0", &ListConfigResourcesRequest::default(), 0);
    for kinds in [vec![4], vec![8, 4], vec![16], vec![32], vec![4, 4], vec![99], vec![0]] {
        let about = format!("ListConfigResources {kinds:?}");
        peer.ask(&about, &ListConfigResourcesRequest::default().with_resource_types(kinds), 1);
    }
}
