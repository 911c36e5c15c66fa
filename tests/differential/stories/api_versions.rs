//! ApiVersions in all current and future versions and with invalid client names, DescribeCluster, and unknown API keys.

use harness::requests::text;
use kafka_protocol::{
    messages::{ApiVersionsRequest, DescribeClusterRequest},
    protocol::Encodable,
};
use tidemark_client::wire::newest::ApiVersionsRequestV5;

use crate::peer::Peer;

pub fn run(peer: &mut Peer) {
    let named = ApiVersionsRequest::default()
        .with_client_software_name(text("tidemark-tests"))
        .with_client_software_version(text("1.0"));
    for version in 0..=4 {
        let request = if version < 3 { ApiVersionsRequest::default() } else { named.clone() };
        peer.ask(&format!("ApiVersions v{version}"), &request, version);
    }
    for (case, name, version) in [
        ("no name", "", "1"),
        ("a space in the name", "a b", "1"),
        ("a dash at the end", "a-", "1"),
        ("no version", "a", ""),
        ("a slash in the version", "a", "1/2"),
        ("dots and dashes", "a.b-c", "1.0-rc.1"),
    ] {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text(name))
            .with_client_software_version(text(version));
        peer.ask(&format!("ApiVersions, {case}"), &request, 3);
    }
    let own = peer.prepare(&DescribeClusterRequest::default(), 0).cluster_id;
    for (case, cluster_id, node_id) in [
        ("no ids", None, -1),
        ("the right ids", Some(own.as_str()), 1),
        ("another broker", Some(own.as_str()), 2),
        ("another cluster", Some("other"), 1),
        ("only a broker", None, 1),
        ("only a cluster", Some("other"), -1),
    ] {
        let (mut bytes, cluster_id) = (vec![0, 18, 0, 5, 0, 0, 0, 7, 0, 1, b'x', 0], cluster_id.map(Into::into));
        ApiVersionsRequestV5 { software_name: "a".into(), software_version: "1".into(), cluster_id, node_id }
            .encode(&mut bytes, 5)
            .unwrap();
        peer.ask_bytes::<ApiVersionsRequest>(&format!("ApiVersions v5, {case}"), &bytes, 4);
    }
    for version in [9_i16, i16::MAX, -1] {
        // The body of a future version is unknown, and the response uses version 0.
        let bytes = [&[0, 18][..], &version.to_be_bytes(), &7_i32.to_be_bytes(), &[0, 1, b'x', 0, 1, 2, 3]].concat();
        peer.ask_bytes::<ApiVersionsRequest>(&format!("ApiVersions v{version}"), &bytes, 0);
    }
    for version in 0..=2 {
        let request = DescribeClusterRequest::default();
        peer.ask(&format!("DescribeCluster v{version}"), &request, version);
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        peer.ask(&format!("DescribeCluster v{version} with operations"), &request, version);
    }
    for endpoint_type in [0, 2, 9] {
        let request = DescribeClusterRequest::default().with_endpoint_type(endpoint_type);
        peer.ask(&format!("DescribeCluster, endpoint type {endpoint_type}"), &request, 1);
    }
}
