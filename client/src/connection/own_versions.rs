//! Asks a broker for the versions of Tidemark's own requests, which travel in a tagged field of DescribeCluster.

use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::OwnVersions;
use crate::wire::mirror;

/// The first version of DescribeCluster that has an endpoint type.
const ENDPOINT_TYPE_SINCE: i16 = 1;
/// The endpoint type of brokers.
const BROKERS: i8 = 1;

pub(crate) fn request(version: i16) -> DescribeClusterRequest {
    let request = DescribeClusterRequest::default().with_unknown_tagged_field(mirror::TAG, bytes::Bytes::new());
    if version >= ENDPOINT_TYPE_SINCE { request.with_endpoint_type(BROKERS) } else { request }
}

pub(crate) fn listed_in(response: &DescribeClusterResponse) -> OwnVersions {
    response.unknown_tagged_fields.get(&mirror::TAG).map(|bytes| mirror::decode(bytes)).unwrap_or_default()
}
