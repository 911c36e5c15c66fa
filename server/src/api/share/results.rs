//! Collects the results for the partitions of a request, and encodes them with the records as ranges of files.

use std::collections::HashMap;

use kafka_protocol::{ResponseError, protocol::Encodable};
use tidemark_wire::{
    fields::{RecordError, Writer},
    share::{CurrentLeader, NodeEndpoint, PartitionOutcome, ShareAcknowledgeResponse, TopicOutcome},
};

use super::ShareError;
use crate::{
    api::{Part, Reply, RequestContext, partition_lookup::leader_of, throttle::raise_field, topic::brokers},
    group::PartitionId,
    partition::RecordSlice,
    queue::Acquisition,
    quota::QuotaKind,
};

const WHAT: &str = "a field of the response";

/// The result for one partition.
#[derive(Debug, Default)]
pub(in crate::api) struct PartitionResult {
    pub id: PartitionId,
    pub error: ShareError,
    pub acknowledge_error: ShareError,
    pub acquired: Acquisition,
    leader: CurrentLeader,
}

/// The results for all partitions that a response names.
#[derive(Debug, Default)]
pub(in crate::api) struct PartitionResults {
    pub all: Vec<PartitionResult>,
    places: HashMap<PartitionId, usize>,
}

impl PartitionResults {
    pub fn entry(&mut self, id: PartitionId) -> &mut PartitionResult {
        let place = *self.places.entry(id).or_insert(self.all.len());
        if place == self.all.len() {
            self.all.push(PartitionResult { id, ..PartitionResult::default() });
        }
        &mut self.all[place]
    }

    /// Sorts the results and names the leaders where this broker is not one. Returns the addresses of these leaders.
    fn finish(&mut self, context: &RequestContext) -> Vec<NodeEndpoint> {
        self.all.sort_by_key(|result| result.id);
        let (image, mut named) = (context.broker.controller.image(), Vec::new());
        for result in &mut self.all {
            if [&result.error, &result.acknowledge_error]
                .iter()
                .any(|error| error.is(ResponseError::NotLeaderOrFollower))
            {
                let leader = leader_of(&context.broker, image.topic_by_id(result.id.0), result.id.1);
                result.leader = CurrentLeader { id: leader.id.0, epoch: leader.epoch };
                named.push(leader.id);
            }
        }
        if named.is_empty() {
            return Vec::new();
        }
        let named = brokers(context, &image).filter(|broker| named.contains(&broker.id));
        named
            .map(|one| NodeEndpoint {
                id: one.id.0,
                host: one.host.to_string(),
                port: one.port,
                rack: one.rack.map(|rack| rack.to_string()),
            })
            .collect()
    }

    fn by_topic(&self) -> impl Iterator<Item = &[PartitionResult]> {
        self.all.chunk_by(|one, next| one.id.0 == next.id.0)
    }

    /// Builds the response to ShareAcknowledge.
    pub fn acknowledged(mut self, context: &RequestContext, lock_ms: i32) -> ShareAcknowledgeResponse {
        let endpoints = self.finish(context);
        let outcome = |result: &PartitionResult| {
            let ShareError { error_code, error_message } = result.acknowledge_error.clone();
            PartitionOutcome { partition: result.id.1, error_code, error_message, leader: result.leader.clone() }
        };
        let topics = self.by_topic().map(|results| TopicOutcome {
            topic_id: results[0].id.0,
            partitions: results.iter().map(outcome).collect(),
        });
        ShareAcknowledgeResponse { lock_ms, topics: topics.collect(), endpoints, ..Default::default() }
    }

    /// Encodes the response to ShareFetch or ReceiveRecords, and charges it to the client's quota.
    pub fn fetched(context: &RequestContext, fetched: Result<(Self, i32), ShareError>) -> Result<Reply, String> {
        let ((mut results, lock_ms), error) = match fetched {
            Ok(fetched) => (fetched, ShareError::default()),
            Err(error) => (Default::default(), error),
        };
        let endpoints = results.finish(context);
        let parts = results.encode(&error, lock_ms, &endpoints).map_err(|error| error.to_string())?;
        let mut reply = Reply { parts, ..Reply::default() };
        let throttle_ms = context.charge(QuotaKind::Fetch, reply.len() as f64);
        raise_field(&mut reply, Some(0), throttle_ms);
        Ok(reply)
    }

    fn encode(&self, error: &ShareError, lock_ms: i32, endpoints: &[NodeEndpoint]) -> Result<Vec<Part>, RecordError> {
        let (mut parts, mut out) = (Vec::new(), Writer::inside());
        out.i32(0);
        put_error(&mut out, error)?;
        out.i32(lock_ms);
        out.count(self.by_topic().count(), WHAT)?;
        for results in self.by_topic() {
            out.uuid(results[0].id.0);
            out.count(results.len(), WHAT)?;
            for PartitionResult { id, error, acknowledge_error, acquired, leader } in results {
                out.i32(id.1);
                put_error(&mut out, error)?;
                put_error(&mut out, acknowledge_error)?;
                put(&mut out, leader)?;
                out.count(acquired.records.bytes, WHAT)?;
                if acquired.records.bytes > 0 {
                    parts.push(Part::Bytes(std::mem::take(&mut out.out).into()));
                    parts.extend(acquired.records.slices.iter().cloned().map(|slice| match slice {
                        RecordSlice::File { file, position, len } => Part::File { file, position, len },
                        RecordSlice::Memory(bytes) => Part::Bytes(bytes),
                    }));
                }
                out.count(acquired.ranges.len(), WHAT)?;
                acquired.ranges.iter().try_for_each(|range| put(&mut out, range))?;
                out.tagged(&[]);
            }
            out.tagged(&[]);
        }
        out.count(endpoints.len(), WHAT)?;
        endpoints.iter().try_for_each(|endpoint| put(&mut out, endpoint))?;
        out.tagged(&[]);
        parts.push(Part::Bytes(out.out.into()));
        Ok(parts)
    }
}

fn put(out: &mut Writer, fields: &impl Encodable) -> Result<(), RecordError> {
    fields.encode(&mut out.out, 0).map_err(|_| RecordError::TooLong(WHAT))
}

fn put_error(out: &mut Writer, error: &ShareError) -> Result<(), RecordError> {
    out.i16(error.error_code);
    out.string(error.error_message.as_deref(), WHAT)
}
