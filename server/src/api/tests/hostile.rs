//! Tests that invalid frames are refused with the right reason, and that expensive valid ones take bounded work.

use std::time::Duration;

use kafka_protocol::{
    error::ResponseError::*,
    messages::{describe_configs_request::DescribeConfigsResource, *},
};
use tokio::time::Instant;

use super::*;

fn header(key: i16, version: i16) -> Vec<u8> {
    let mut out = Vec::new();
    out.extend_from_slice(&key.to_be_bytes());
    out.extend_from_slice(&version.to_be_bytes());
    out.extend_from_slice(&[0, 0, 0, 7]);
    out
}

#[tokio::test]
async fn frames_without_a_response_have_a_close_reason() {
    let client = Client::new(ApiConfig::default()).await;
    let with = |key, version, rest: &[u8]| [&header(key, version), rest].concat();
    let cases: Vec<(Vec<u8>, &str)> = vec![
        (vec![], "header is too short"),
        (vec![0; 7], "header is too short"),
        (with(3, 1, &[]), "has no client id"),
        (with(3, 1, &[0x7f, 0xff]), "client id that reaches past the end"),
        (with(3, 12, &[0xff, 0xff]), "tagged fields"),
        (with(999, 0, &[0xff, 0xff]), "api key 999 is not served"),
        (with(-1, 0, &[0xff, 0xff]), "api key -1 is not served"),
        (with(4, 0, &[0xff, 0xff]), "api key 4 is not served"),
        (with(3, 14, &[0xff, 0xff]), "version 14 of Metadata is not served"),
        (with(3, -1, &[0xff, 0xff]), "version -1 of Metadata is not served"),
        (with(3, 1, &[0xff, 0xff, 0x7f, 0xff, 0xff, 0xff]), "field topics reaches past the end"),
        (with(3, 12, &[0xff, 0xff, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]), "field topics reaches past the end"),
        (with(3, 0, &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff]), "field topics is null"),
    ];
    for (frame, reason) in cases {
        let refused = client.response(frame.clone().into()).await.unwrap_err();
        assert!(refused.contains(reason), "{frame:02x?}: {refused}");
    }
}

/// librdkafka 2.12 sends three trailing bytes in its request for all topics, and Kafka accepts them.
#[tokio::test]
async fn trailing_bytes_of_a_request_are_ignored() {
    let client = Client::new(ApiConfig::default()).await;
    let request = [&header(3, 12), &[0xff, 0xff, 0][..], &[0, 1, 0, 0]].concat();
    let response = client.response(request.clone().into()).await.unwrap();
    let followed = client.response([&request[..], &[1, 0, 0]].concat().into()).await.unwrap();
    assert_eq!(followed, response);
}

#[tokio::test]
async fn api_versions_beyond_ours_is_answered_in_version_0_without_reading_the_body() {
    let client = Client::new(ApiConfig::default()).await;
    for version in [6, 99, i16::MAX, -1] {
        let frame = [header(18, version), vec![0xff; 50]].concat();
        let response = client.response(frame.into()).await.unwrap();
        let expected: &[u8] = &[0, 0, 0, 16, 0, 0, 0, 7, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5];
        assert_eq!(response, expected, "version {version}");
    }
}

/// Far more time than linear work needs, and far less than quadratic work.
const NOT_LONG: Duration = Duration::from_secs(20);

#[tokio::test]
async fn a_hundred_thousand_duplicate_names_are_handled() {
    let client = Client::new(ApiConfig::default()).await;
    let begin = Instant::now();
    let names: Vec<_> = (0..100_000).map(|place| TopicName(format!("{place}").into())).collect();
    let request = DeleteTopicsRequest::default().with_topic_names([names.clone(), names].concat());
    let response = client.ask(5, request).await;
    assert_eq!(response.responses.len(), 100_000);
    assert!(response.responses.iter().all(|topic| topic.error_code == InvalidRequest.code()));
    assert!(begin.elapsed() < NOT_LONG, "{:?}", begin.elapsed());
}

#[tokio::test]
async fn repeated_config_resources_are_limited() {
    let client = Client::new(ApiConfig::default()).await;
    let broker = DescribeConfigsResource::default().with_resource_type(4).with_resource_name("1".into());
    let one = client.ask(4, DescribeConfigsRequest::default().with_resources(vec![broker.clone()])).await;
    let entries = one.results[0].configs.len();
    let request = DescribeConfigsRequest::default().with_include_synonyms(true).with_resources(vec![broker; 200_000]);
    let begin = Instant::now();
    let response = client.ask(4, request).await;
    let reported = response.results.iter().filter(|result| result.error_code == 0);
    assert!(reported.clone().all(|result| result.configs.len() == entries));
    assert_eq!((response.results.len(), reported.count()), (200_000, 101));
    assert!(begin.elapsed() < NOT_LONG, "{:?}", begin.elapsed());
}
