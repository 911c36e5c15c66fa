//! Checks that the other brokers can read a change of ACLs or credentials, and waits until they have applied it.

use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::error::ResponseError;
use tokio::time::timeout;

use super::{context::BrokerServices, forward::ForwardError, peer_request::PeerRequest, resource::ResourceError};

/// How long the controller waits for another broker.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(5);

/// Refuses a cluster's first ACL or credential while a running broker is too old to read the record.
pub(super) async fn check_upgraded(broker: &BrokerServices) -> Result<(), ResourceError> {
    // The login secret is written with the first such record.
    if broker.controller.image().login_secret().is_some() {
        return Ok(());
    }
    match await_offset(broker, 0).await.first() {
        None => Ok(()),
        Some((id, ForwardError::Refused(_))) => Err(ResourceError::new(
            ResponseError::UnsupportedVersion,
            format!("Broker {id} runs a release without ACLs and users. Upgrade all brokers first."),
        )),
        Some((id, error)) => Err(ResourceError::new(
            ResponseError::RequestTimedOut,
            format!("Broker {id} did not confirm that it supports ACLs and users ({error}). Try again."),
        )),
    }
}

/// Waits until every running broker has applied all committed metadata, so that a revoked permission is revoked
/// everywhere when the client gets its response. A broker that does not respond applies the change when it catches up.
pub(super) async fn await_all_brokers(broker: &BrokerServices) {
    for (broker_id, error) in await_offset(broker, broker.controller.image_handle().applied()).await {
        if !matches!(error, ForwardError::Refused(_)) {
            tracing::warn!(broker_id, %error, "a broker has not confirmed a change of ACLs, users, quotas, features or group settings");
        }
    }
}

/// Returns the brokers in service that did not confirm the offset.
async fn await_offset(broker: &BrokerServices, offset: i64) -> Vec<(i32, ForwardError)> {
    let Some(forward) = &broker.forward else { return Vec::new() };
    let mut calls = Vec::new();
    let is_awaited = |id| id != broker.node_id && !broker.controller.liveness().peer(id).is_out_of_service();
    for other in broker.controller.image().brokers().filter(|other| !other.fenced && is_awaited(other.id)) {
        let (id, call) = (other.id, forward.forward(other.id, PeerRequest::AwaitMetadata(offset).encode()));
        calls.push(async move {
            let result =
                timeout(WAIT_MAX, call).await.unwrap_or_else(|_| Err(ForwardError::Unreachable("timed out".into())));
            Some((id, result.err()?))
        });
    }
    join_all(calls).await.into_iter().flatten().collect()
}
