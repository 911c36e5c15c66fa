//! Tests of the validation of ConsumerGroupHeartbeat, with Kafka's error codes.

use kafka_protocol::{
    error::ResponseError::*,
    messages::{consumer_group_heartbeat_request::TopicPartitions, *},
};

use super::*;
use crate::api::topic::text;

/// A valid request to join.
fn good() -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]))
        .with_topic_partitions(Some(Vec::new()))
}

#[tokio::test]
async fn invalid_heartbeats_are_rejected() {
    let client = Client::new(ApiConfig::default()).await;
    let owned = vec![TopicPartitions::default().with_partitions(vec![0])];
    let lives = good().with_member_epoch(3).with_topic_partitions(None);
    // No coordinator runs, so NOT_COORDINATOR shows that a request passed validation.
    let (let_through, refused) = (NotCoordinator.code(), InvalidRequest.code());
    let cases = [
        ("good", good(), let_through),
        ("a regular heartbeat", lives.clone(), let_through),
        ("an empty group", good().with_group_id(GroupId(text(""))), refused),
        ("no member id", good().with_member_id(text("")), refused),
        ("no member id, later", lives.clone().with_member_id(text(" ")), refused),
        ("an empty instance", good().with_instance_id(Some(text(""))), refused),
        ("an empty rack", lives.clone().with_rack_id(Some(text(""))), refused),
        ("no timeout", good().with_rebalance_timeout_ms(-1), refused),
        ("owned partitions in a join", good().with_topic_partitions(Some(owned)), refused),
        ("null partitions in a join", good().with_topic_partitions(None), refused),
        ("no subscription", good().with_subscribed_topic_names(None), refused),
        ("an empty subscription", good().with_subscribed_topic_names(Some(Vec::new())), let_through),
        ("by a regular expression", good().with_subscribed_topic_regex(Some(text("t.*"))), let_through),
        ("a temporary leave without an instance id", lives.clone().with_member_epoch(-2), refused),
        (
            "a temporary leave with an instance id",
            lives.clone().with_member_epoch(-2).with_instance_id(Some(text("i"))),
            let_through,
        ),
        ("an epoch below the valid range", lives.clone().with_member_epoch(-3), refused),
        ("a known assignor", good().with_server_assignor(Some(text("range"))), let_through),
        ("an unknown assignor", lives.with_server_assignor(Some(text("fair"))), UnsupportedAssignor.code()),
    ];
    for (case, request, code) in cases {
        assert_eq!(client.ask(1, request).await.error_code, code, "{case}");
    }
    let unnamed = client.ask(0, good().with_member_id(text(""))).await;
    assert_eq!(unnamed.error_code, let_through, "version 0 gives out ids");
}

#[tokio::test]
async fn without_its_feature_the_protocol_is_listed_and_refused() {
    let client = Client::new(ApiConfig::default()).await;
    let update = async |level, upgrade_type| {
        let update = update_features_request::FeatureUpdateKey::default()
            .with_feature(text("group.version"))
            .with_max_version_level(level)
            .with_upgrade_type(upgrade_type);
        client.ask(1, UpdateFeaturesRequest::default().with_feature_updates(vec![update])).await.error_code
    };
    let codes = async || {
        let described = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text("g"))]);
        (client.ask(1, good()).await.error_code, client.ask(0, described).await.groups[0].error_code)
    };
    assert_eq!(codes().await, (NotCoordinator.code(), NotCoordinator.code()));
    assert_eq!(update(0, 2).await, 0);
    assert_eq!(codes().await, (UnsupportedVersion.code(), UnsupportedVersion.code()));
    let listed = client.ask(0, ApiVersionsRequest::default()).await.api_keys;
    assert!(listed.iter().any(|api| api.api_key == ApiKey::ConsumerGroupHeartbeat as i16));
    assert_eq!(update(1, 1).await, 0);
    assert_eq!(codes().await, (NotCoordinator.code(), NotCoordinator.code()));
}
