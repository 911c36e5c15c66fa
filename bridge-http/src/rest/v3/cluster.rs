//! The cluster id in the paths of version 3, and the envelopes of its resources.

use axum::response::Response;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::rest::{
    call::{Call, JSON, json_response},
    error::{RestError, code},
};

/// All principals share it, because reading it needs no permission.
#[derive(Default)]
struct ClusterId(OnceCell<String>);

pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) url: String,
}

impl Cluster {
    /// Returns the bridge's cluster. If the path has a cluster id, it must match.
    pub(super) async fn of(call: &Call) -> Result<Self, RestError> {
        let describe =
            async || call.bridge.session.client.admin().describe_cluster().await.map(|cluster| cluster.cluster_id);
        let id = call.bridge.states.get::<ClusterId>().0.get_or_try_init(describe).await?.clone();
        let requested = call.parameter("cluster");
        if !requested.is_empty() && requested != id {
            return Err(RestError::new(
                code::NOT_FOUND,
                format!("cluster {requested:?} is unknown; this is cluster {id}"),
            ));
        }
        Ok(Self { url: format!("{}/v3/clusters/{id}", call.base_url()), id })
    }

    /// Returns the members that all resources have. `path` lists the types and ids below the cluster.
    pub(super) fn resource(&self, kind: &str, path: &[(&str, &str)]) -> Value {
        let (mut url, mut name) = (self.url.clone(), format!("crn:///kafka={}", self.id));
        for (resource_type, id) in path {
            url += &format!("/{resource_type}s/{id}");
            name += &format!("/{resource_type}={id}");
        }
        json!({"kind": kind, "metadata": {"self": url, "resource_name": name}, "cluster_id": self.id})
    }
}

pub(super) fn list_response(call: &Call, kind: &str, data: &[Value]) -> Response {
    let url = call.base_url() + call.head.uri.path();
    json_response(JSON, &json!({"kind": kind, "metadata": {"self": url, "next": null}, "data": data}))
}
