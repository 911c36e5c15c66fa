//! Raw queries for the metadata leader and the state of all replicas. A missing response counts as a cluster that is
//! not ready.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use kafka_protocol::{
    messages::{
        DescribeLogDirsRequest, DescribeQuorumRequest, ListPartitionReassignmentsRequest, TopicName,
        describe_quorum_request::{PartitionData, TopicData},
        describe_quorum_response,
    },
    protocol::{Request, StrBytes},
};

use crate::connection::{Connection, decode_response, encode_request};

/// The timeout for one response.
const TIMEOUT: Duration = Duration::from_secs(2);
const METADATA: &str = "__cluster_metadata";

fn ask<R: Request>(address: SocketAddr, request: &R, version: i16) -> Option<R::Response> {
    let mut connection = Connection::try_open(address).ok()?;
    connection.set_timeout(TIMEOUT);
    let result = connection.exchange(&encode_request(request, version, 1)).ok()??;
    decode_response::<R>(result, version).ok().map(|(response, _)| response)
}

/// The metadata's log as this broker knows it.
pub(super) fn quorum(address: SocketAddr) -> Option<describe_quorum_response::PartitionData> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(METADATA)))
        .with_partitions(vec![PartitionData::default()]);
    let mut response = ask(address, &DescribeQuorumRequest::default().with_topics(vec![topic]), 1)?;
    response.topics.pop()?.partitions.pop().filter(|partition| partition.error_code == 0)
}

/// Returns the reason why the cluster has not settled, if any. This also works under load.
pub(super) fn settled(addresses: &[SocketAddr], brokers: usize) -> Result<(), String> {
    if brokers == 1 {
        return Ok(());
    }
    // Only the leader knows the progress of the other voters.
    let leads = |quorum: &describe_quorum_response::PartitionData| {
        quorum.current_voters.iter().all(|voter| voter.log_end_offset >= quorum.high_watermark)
            && quorum.current_voters.len() == brokers
    };
    let quorums: Vec<_> = addresses.iter().filter_map(|address| quorum(*address)).collect();
    if !quorums.iter().any(leads) {
        return Err(format!("the metadata quorum is incomplete: {quorums:?}"));
    }
    for address in addresses {
        let moving = ask(*address, &ListPartitionReassignmentsRequest::default().with_topics(None), 0);
        let moving = moving.ok_or_else(|| format!("{address} does not list its reassignments"))?.topics;
        if !moving.is_empty() {
            return Err(format!("{address} reports these reassignments: {moving:?}"));
        }
    }
    Ok(())
}

/// Checks that the logs have the same size on all brokers. Writes must have stopped.
pub(super) fn equal(addresses: &[SocketAddr]) -> Result<(), String> {
    let sizes: Vec<_> = addresses.iter().map(|address| sizes(*address)).collect::<Option<_>>().ok_or("no sizes")?;
    match sizes.iter().position(|of| *of != sizes[0]) {
        Some(other) => Err(format!("logs differ in size: {:?} and {:?}", sizes[0], sizes[other])),
        None => Ok(()),
    }
}

/// Bytes and lag of every log of a broker.
fn sizes(address: SocketAddr) -> Option<BTreeMap<(String, i32), (i64, i64)>> {
    let response = ask(address, &DescribeLogDirsRequest::default().with_topics(None), 4)?;
    let topics = response.results.into_iter().flat_map(|dir| dir.topics);
    let sized = topics.flat_map(|topic| {
        let name = topic.name.to_string();
        let of = move |index, size, lag| ((name.clone(), index), (size, lag));
        topic.partitions.into_iter().map(move |at| of(at.partition_index, at.partition_size, at.offset_lag))
    });
    Some(sized.filter(|((name, _), _)| name != METADATA).collect())
}
