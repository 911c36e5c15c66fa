//! Checks the partitions of OffsetCommit, TxnOffsetCommit and OffsetDelete, and merges the errors with the
//! coordinator's results.

use std::collections::HashMap;

use kafka_protocol::error::ResponseError;
use uuid::Uuid;

use super::{
    context::RequestContext,
    error_code::{ErrorCode, NONE},
};
use crate::{
    group::{GroupError, PartitionResults},
    metadata::Operation,
};

/// A topic in a request.
#[derive(Debug, Clone)]
pub(super) struct RequestedTopic<P> {
    pub(super) name: String,
    /// Nil if the request identifies the topic by name.
    pub(super) topic_id: Uuid,
    pub(super) partitions: Vec<P>,
}

/// A topic in a response, with the error code of each partition.
#[derive(Debug, Clone)]
pub(super) struct TopicResult {
    pub(super) name: String,
    pub(super) topic_id: Uuid,
    pub(super) partitions: Vec<(i32, i16)>,
}

/// A request's partitions, divided into valid ones and those that already have an error.
#[derive(Debug)]
pub(super) struct GroupTopics<P> {
    /// The topics for the coordinator, each with its index in the response.
    known: Vec<(usize, RequestedTopic<P>)>,
    responses: Vec<TopicResult>,
}

impl<P> GroupTopics<P> {
    /// Sets aside the topics that the client may not read and the partitions that do not exist. If `authorized` is an
    /// error, every partition gets that error.
    pub(super) fn sort(
        context: &RequestContext,
        authorized: Result<(), ResponseError>,
        requested: Vec<RequestedTopic<P>>,
        index: impl Fn(&P) -> i32,
    ) -> Self {
        let image = context.broker.controller.image();
        let split = requested.into_iter().map(|RequestedTopic { name, topic_id, partitions }| {
            let topic = match topic_id.is_nil() {
                true => image.topic(&name),
                false => image.topic_by_id(topic_id),
            };
            let checked = authorized.and_then(|()| match topic {
                None if !topic_id.is_nil() => Err(ResponseError::UnknownTopicId),
                _ => context.authorize_topic(Operation::Read, topic.map_or(&name, |topic| &topic.name)),
            });
            let topic = topic.filter(|_| checked.is_ok());
            let error = checked.err().unwrap_or(ResponseError::UnknownTopicOrPartition);
            let has = |partition: &P| topic.is_some_and(|topic| topic.partition(index(partition)).is_some());
            let (existing, missing): (Vec<_>, Vec<_>) = partitions.into_iter().partition(has);
            (name, topic_id, topic, error, existing, missing)
        });
        let split: Vec<_> = split.collect();
        // If any partition fails, Kafka merges the entries of a repeated topic.
        let merges = split.iter().any(|(.., missing)| !missing.is_empty());
        let mut places: HashMap<(String, Uuid), usize> = HashMap::new();
        let mut sorted = Self { known: Vec::new(), responses: Vec::with_capacity(split.len()) };
        for (name, topic_id, topic, error, existing, missing) in split {
            if topic.is_some() && existing.is_empty() && missing.is_empty() {
                continue;
            }
            let next = sorted.responses.len();
            let known = places.get(&(name.clone(), topic_id)).copied().filter(|_| merges);
            let place = known.unwrap_or(next);
            if place == next {
                places.insert((name.clone(), topic_id), place);
                sorted.responses.push(TopicResult { name, topic_id, partitions: Vec::new() });
            }
            let missing = missing.iter().map(|partition| (index(partition), error.code()));
            sorted.responses[place].partitions.extend(missing);
            if let Some(topic) = topic.filter(|_| !existing.is_empty()) {
                let known = RequestedTopic { name: topic.name.clone(), topic_id: topic.id, partitions: existing };
                sorted.known.push((place, known));
            }
        }
        sorted
    }

    /// Returns the topics for the coordinator, and the incomplete response.
    pub(super) fn ask(self, index: impl Fn(&P) -> i32) -> (Vec<RequestedTopic<P>>, PendingResponse) {
        let indexes = |topic: &RequestedTopic<P>| topic.partitions.iter().map(&index).collect();
        let places = self.known.iter().map(|(place, topic)| (*place, indexes(topic))).collect();
        let requested = self.known.into_iter().map(|(_, topic)| topic).collect();
        (requested, PendingResponse { places, responses: self.responses })
    }
}

/// A response that still lacks the coordinator's results.
#[derive(Debug)]
pub(super) struct PendingResponse {
    /// For each topic passed to the coordinator, its index in the response and its partitions.
    places: Vec<(usize, Vec<i32>)>,
    responses: Vec<TopicResult>,
}

impl PendingResponse {
    /// Adds the coordinator's results, or its one error for all partitions.
    pub(super) fn answered(mut self, outcome: Result<PartitionResults, i16>) -> Vec<TopicResult> {
        let code = |result: Result<(), GroupError>| result.err().map_or(NONE, |error| error.error_code());
        match outcome {
            Ok(results) => {
                for ((place, _), (_, partitions)) in self.places.into_iter().zip(results) {
                    let codes = partitions.into_iter().map(|(partition, result)| (partition, code(result)));
                    self.responses[place].partitions.extend(codes);
                }
            }
            Err(code) => {
                for (place, partitions) in self.places {
                    self.responses[place].partitions.extend(partitions.into_iter().map(|partition| (partition, code)));
                }
            }
        }
        self.responses
    }
}
