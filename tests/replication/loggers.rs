//! Logger levels belong to each broker, so their requests are not forwarded to the controller.

use harness::{Broker, requests::alter_request};
use kafka_protocol::{
    error::ResponseError,
    messages::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource},
    protocol::StrBytes,
};

use crate::brokers::ThreeBrokers;

const BROKER_LOGGER: i8 = 8;

fn set(requested: &Broker, id: usize, level: &str) -> i16 {
    let request = alter_request((BROKER_LOGGER, &id.to_string()), "root", Some(level));
    requested.connect().ask(&request, 1).responses[0].error_code
}

fn level(requested: &Broker, id: usize) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_LOGGER)
        .with_resource_name(StrBytes::from(id.to_string()))
        .with_configuration_keys(Some(vec!["root".into()]));
    let response = requested.connect().ask(&DescribeConfigsRequest::default().with_resources(vec![resource]), 4);
    response.results[0].configs[0].value.as_ref().map(ToString::to_string)
}

#[test]
fn each_broker_has_its_own_log_levels() {
    let three = ThreeBrokers::start();
    for (id, own) in [(1, "WARN"), (2, "ERROR"), (3, "DEBUG")] {
        assert_eq!(set(three.broker(id), id, own), 0, "broker {id}");
    }
    for (id, own) in [(1, "WARN"), (2, "ERROR"), (3, "DEBUG")] {
        assert_eq!(level(three.broker(id), id).as_deref(), Some(own), "broker {id}");
    }
    assert_eq!(set(three.broker(1), 2, "INFO"), ResponseError::InvalidRequest.code(), "another broker's");
}
