//! Settings of groups and of subscriptions to clients' metrics, and which of them are listed.

use harness::requests::{alter_request, text};
use kafka_protocol::messages::{
    DescribeConfigsRequest, ListConfigResourcesRequest, describe_configs_request::DescribeConfigsResource,
};

use crate::peer::Peer;

const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

fn describe(peer: &mut Peer, case: &str, kind: i8, name: &'static str) {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true);
    peer.ask(&format!("DescribeConfigs, {case}"), &request, 4);
}

pub fn run(peer: &mut Peer) {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    const APPEND: i8 = 2;
    let changes: &[(&str, i8, &'static str, i8, &'static str, &'static str)] = &[
        ("a group's", GROUP, "configured", SET, "consumer.session.timeout.ms", "50000"),
        ("a group's, too short", GROUP, "configured", SET, "consumer.session.timeout.ms", "1"),
        ("a group's, too long", GROUP, "configured", SET, "consumer.heartbeat.interval.ms", "70000"),
        ("a group's, no number", GROUP, "configured", SET, "consumer.session.timeout.ms", "x"),
        ("a group's, not there", GROUP, "configured", SET, "nope", "1"),
        ("a group's, not there, taken back", GROUP, "configured", DELETE, "nope", ""),
        ("of no group", GROUP, "", SET, "consumer.session.timeout.ms", "50000"),
        ("a subscription's", CLIENT_METRICS, "subscribed", SET, "interval.ms", "60000"),
        ("a subscription's, too often", CLIENT_METRICS, "subscribed", SET, "interval.ms", "5"),
        ("a subscription's clients", CLIENT_METRICS, "subscribed", SET, "match", "client_id=a"),
        ("a subscription's clients, by what is not there", CLIENT_METRICS, "subscribed", SET, "match", "x=y"),
        ("a subscription's, added to", CLIENT_METRICS, "subscribed", APPEND, "metrics", "a"),
        ("a subscription's, not there", CLIENT_METRICS, "subscribed", SET, "nope", "1"),
        ("of no subscription", CLIENT_METRICS, "", SET, "interval.ms", "60000"),
    ];
    for (case, kind, name, operation, key, value) in changes {
        let mut request = alter_request((*kind, name), key, (*operation != DELETE).then_some(*value));
        request.resources[0].configs[0].config_operation = *operation;
        peer.ask(&format!("IncrementalAlterConfigs, {case}"), &request, 1);
    }
    describe(peer, "a group", GROUP, "configured");
    describe(peer, "a group without settings", GROUP, "nope");
    describe(peer, "no group", GROUP, "");
    describe(peer, "a subscription", CLIENT_METRICS, "subscribed");
    describe(peer, "no subscription", CLIENT_METRICS, "");
    for kind in [CLIENT_METRICS, GROUP] {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![kind]);
        peer.ask(&format!("ListConfigResources of type {kind}"), &request, 1);
    }
}
