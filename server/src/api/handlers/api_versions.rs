//! ApiVersions: lists the APIs of the dispatch table and the cluster's features.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        ApiKey, ApiVersionsRequest, ApiVersionsResponse,
        api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey},
    },
    protocol::{Message, StrBytes},
};
use tidemark_wire::{
    newest::ApiVersionsRequestV5,
    shape::{Kind, Shape, field},
};

use crate::{
    api::{
        context::RequestContext,
        dispatch::{APIS, Api},
        error_code::NONE,
        reply::HandlerAction,
        topic::text,
    },
    metadata::{FEATURES, Feature},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field("client_software_name", Kind::String).since(3),
        field("client_software_version", Kind::String).since(3),
        field("cluster_id", Kind::String).since(5).nullable_since(5),
        field("node_id", Kind::Int32).since(5),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: ApiVersionsRequest) -> HandlerAction {
    let ApiVersionsRequest { client_software_name: name, client_software_version: version, .. } = request;
    let is_valid = context.version < 3 || is_name(&name) && is_name(&version);
    respond(context, (!is_valid).then_some(ResponseError::InvalidRequest))
}

/// A client that has reached another broker than it meant to starts again from its bootstrap addresses (KIP-1242).
pub(in crate::api) fn handle_newest(context: &RequestContext, request: ApiVersionsRequestV5) -> HandlerAction {
    let ApiVersionsRequestV5 { software_name, software_version, cluster_id, node_id } = request;
    if !is_name(&software_name) || !is_name(&software_version) || cluster_id.is_some() != (node_id != -1) {
        return respond(context, Some(ResponseError::InvalidRequest));
    }
    let is_other =
        |id: String| id != context.broker.controller.image().cluster_id() || node_id != context.broker.node_id;
    respond(context, cluster_id.is_some_and(is_other).then_some(ResponseError::RebootstrapRequired))
}

fn respond(context: &RequestContext, error: Option<ResponseError>) -> HandlerAction {
    let version = context.version.min(ApiVersionsResponse::VERSIONS.max);
    if let Some(error) = error {
        return HandlerAction::ready(&ApiVersionsResponse::default().with_error_code(error.code()), version);
    }
    let response = ApiVersionsResponse::default()
        .with_error_code(NONE)
        .with_api_keys(APIS.iter().filter(|api| api.is_kafka_api()).map(row).collect());
    let response = if context.version >= 3 { with_features(response, context) } else { response };
    HandlerAction::ready(&response, version)
}

fn with_features(response: ApiVersionsResponse, context: &RequestContext) -> ApiVersionsResponse {
    // The offset is read first. Clients keep the levels with the highest offset, so it must not be newer than they are.
    let image = context.broker.controller.image_handle();
    let epoch = image.applied() - 1;
    let finalized = image
        .load()
        .feature_levels()
        .iter()
        .map(|(name, level)| {
            FinalizedFeatureKey::default()
                .with_name(text(name))
                .with_min_version_level(*level)
                .with_max_version_level(*level)
        })
        .collect();
    // Older clients reject a minimum level of 0 (KAFKA-17011).
    let is_listed = |feature: &&Feature| context.version >= 4 || *feature.levels.start() > 0;
    let supported = FEATURES.iter().filter(is_listed).map(|feature| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str(feature.name))
            .with_min_version(*feature.levels.start())
            .with_max_version(*feature.levels.end())
    });
    response
        .with_supported_features(supported.collect())
        .with_finalized_features_epoch(epoch)
        .with_finalized_features(finalized)
}

/// The response to an unsupported version. It uses version 0, which every client can read, and lists only this API
/// (KIP-511).
pub(in crate::api) fn unsupported() -> HandlerAction {
    let own = APIS.iter().filter(|api| api.key == ApiKey::ApiVersions as i16);
    let response = ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(own.map(row).collect());
    HandlerAction::ready(&response, 0)
}

fn row(api: &Api) -> ApiVersion {
    ApiVersion::default().with_api_key(api.key).with_min_version(api.advertised_since).with_max_version(api.versions.1)
}

/// Letters and digits, with `-` and `.` inside (Kafka `ApiVersionsRequest.isValid`).
fn is_name(name: &str) -> bool {
    let alphanumeric = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    alphanumeric(bytes.first())
        && alphanumeric(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(byte))
}

#[cfg(test)]
mod tests {
    use super::is_name;

    #[test]
    fn software_names_match_kafka() {
        for good in ["a", "apache-kafka-java", "4.3.1", "0"] {
            assert!(is_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "a_b", ".", "é"] {
            assert!(!is_name(bad), "{bad}");
        }
    }
}
