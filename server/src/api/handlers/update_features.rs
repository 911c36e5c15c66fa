//! UpdateFeatures (KIP-584, KIP-1022): changes the cluster's feature levels atomically.

use kafka_protocol::messages::{
    UpdateFeaturesRequest, UpdateFeaturesResponse, update_features_request::FeatureUpdateKey,
    update_features_response::UpdatableFeatureResult,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, denial_text},
        propagation::await_all_brokers,
        reply::HandlerAction,
        topic::text,
    },
    controller::{FeatureUpdate, UpgradeType},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("timeout_ms", Kind::Int32),
        field(
            "feature_updates",
            Kind::Array(&[
                field("feature", Kind::String),
                field("max_version_level", Kind::Int16),
                // Kafka ignores this field.
                field("allow_downgrade", Kind::Bool).until(0),
                field("upgrade_type", Kind::Int8).since(1),
            ]),
        ),
        field("validate_only", Kind::Bool).since(1),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: UpdateFeaturesRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Alter) {
        let response =
            UpdateFeaturesResponse::default().with_error_code(denial.code()).with_error_message(denial_text(denial));
        return HandlerAction::ready(&response, context.version);
    }
    let (context, version) = (context.clone(), context.version);
    HandlerAction::decided(version, async move {
        let updates: Vec<_> = request.feature_updates.iter().map(update).collect();
        let response = UpdateFeaturesResponse::default();
        let outcome = context.broker.controller.update_features(&updates, request.validate_only).await;
        if outcome.is_ok() && !request.validate_only {
            await_all_brokers(&context.broker).await;
            for FeatureUpdate { name, level, .. } in &updates {
                context.audit("feature updated", format_args!("{name}={level}"));
            }
        }
        match outcome {
            Err(error) => {
                response.with_error_code(error.error_code()).with_error_message(Some(text(&error.to_string())))
            }
            // From version 2, the response has one result for the whole request.
            Ok(()) if version >= 2 => response.with_error_code(NONE).with_error_message(None),
            Ok(()) => {
                let results = request.feature_updates.into_iter().map(|update| {
                    UpdatableFeatureResult::default()
                        .with_feature(update.feature)
                        .with_error_code(NONE)
                        .with_error_message(None)
                });
                response.with_error_code(NONE).with_error_message(None).with_results(results.collect())
            }
        }
    })
}

fn update(requested: &FeatureUpdateKey) -> FeatureUpdate {
    let upgrade_type = match requested.upgrade_type {
        1 => Some(UpgradeType::Upgrade),
        // Safe and unsafe downgrades are the same, because no downgrade loses data.
        2 | 3 => Some(UpgradeType::Downgrade),
        _ => None,
    };
    FeatureUpdate { name: requested.feature.to_string(), level: requested.max_version_level, upgrade_type }
}
