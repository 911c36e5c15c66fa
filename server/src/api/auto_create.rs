//! Creates topics automatically for Metadata, FindCoordinator and streams groups, either locally or through the controller.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        CreateTopicsRequest, TopicName,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        create_topics_response::CreatableTopicResult,
    },
};
use tidemark_wire::own_topics::is_coordinated;

use super::{context::RequestContext, error_code::ErrorCode, forwarded, throttle::MutationCharge, topic::text};
use crate::controller::NewTopic;

/// The longest wait for automatic creation. The client retries after that.
pub(super) const AUTO_CREATE_WAIT_MS: i32 = 2_000;

/// Creates topics within the client's mutation quota. The caller has checked the permissions. Returns the first topic that
/// the controller has refused, with the reason. The client repeats its request in any case.
pub(super) async fn create(context: &RequestContext, topics: &[NewTopic]) -> Option<(String, String)> {
    let mut charge = MutationCharge::new(context, true);
    let mut admitted = topics.to_vec();
    admitted.retain(|topic| {
        let partitions = context.broker.controller.requested_partitions(std::slice::from_ref(topic));
        is_coordinated(&topic.name) || charge.admit(&topic.name, partitions).is_ok()
    });
    if admitted.is_empty() { None } else { create_admitted(context, &admitted).await }
}

async fn create_admitted(context: &RequestContext, topics: &[NewTopic]) -> Option<(String, String)> {
    let refused: Vec<CreationFailure> = match context.broker.forward {
        None => {
            let created = context.broker.controller.create_topics(topics, false).await;
            let refused = topics.iter().zip(created).filter_map(|(topic, created)| Some((topic, created.err()?)));
            refused.map(|(topic, error)| (topic.name.clone(), error.error_code(), error.to_string())).collect()
        }
        Some(_) => {
            let wanted = topics.iter().map(creatable).collect();
            let request = CreateTopicsRequest::default().with_topics(wanted).with_timeout_ms(AUTO_CREATE_WAIT_MS);
            match forwarded::ask_controller(context, &request, AUTO_CREATE_WAIT_MS).await {
                Ok(response) => response.topics.into_iter().map(refusal).filter(|(_, code, _)| *code != 0).collect(),
                Err(error) => vec![(topics.first().map_or(String::new(), |topic| topic.name.clone()), -1, error)],
            }
        }
    };
    // Another client may have created the topic at the same time.
    let mut refused = refused.into_iter().filter(|(_, code, _)| *code != ResponseError::TopicAlreadyExists.code());
    let (topic, _, error) = refused.next()?;
    // One line is logged, however many topics the request names.
    tracing::info!(topic, error, others = refused.count(), "the topic could not be created automatically");
    Some((topic, error))
}

/// A topic's name, error code and error message.
type CreationFailure = (String, i16, String);

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let configs = topic.configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(value.as_deref().map(text))
    });
    CreatableTopic::default()
        .with_name(TopicName(text(&topic.name)))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(topic.replication_factor)
        .with_configs(configs.collect())
}

fn refusal(topic: CreatableTopicResult) -> CreationFailure {
    (topic.name.to_string(), topic.error_code, topic.error_message.unwrap_or_default().to_string())
}
