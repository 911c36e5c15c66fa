//! AlterClientQuotas (KIP-546): sets and removes the quotas of users, client ids and addresses.

use std::collections::HashMap;

use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse,
    alter_client_quotas_request::{EntityData as RequestEntity, EntryData as RequestEntry},
    alter_client_quotas_response::{EntityData, EntryData},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        propagation,
        reply::HandlerAction,
        resource::{ResourceError, code_and_message},
    },
    controller::QuotaChange,
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 1,
    fields: &[
        field(
            "entries",
            Kind::Array(&[
                field(
                    "entity",
                    Kind::Array(&[
                        field("entity_type", Kind::String),
                        field("entity_name", Kind::String).nullable_since(0),
                    ]),
                ),
                field(
                    "ops",
                    Kind::Array(&[
                        field("key", Kind::String),
                        field("value", Kind::Float64),
                        field("remove", Kind::Bool),
                    ]),
                ),
            ]),
        ),
        field("validate_only", Kind::Bool),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: AlterClientQuotasRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::AlterConfigs) {
        let entries = request.entries.into_iter().map(|denied| entry(denied.entity, Err(denial.into())));
        return HandlerAction::ready(
            &AlterClientQuotasResponse::default().with_entries(entries.collect()),
            context.version,
        );
    }
    let (context, controller) = (context.clone(), context.broker.controller.clone());
    HandlerAction::decided(context.version, async move {
        let changes: Vec<_> = request.entries.iter().map(change).collect();
        let outcomes = controller.alter_client_quotas(&changes, request.validate_only).await;
        if !request.validate_only && outcomes.iter().any(Result::is_ok) {
            for (change, _) in changes.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
                context.audit("quota changed", describe(change));
            }
            propagation::await_all_brokers(&context.broker).await;
        }
        // As in Kafka, a repeated entity gets only the result of its last entry.
        let mut places = HashMap::new();
        let mut entries: Vec<EntryData> = Vec::with_capacity(outcomes.len());
        for ((requested, change), outcome) in request.entries.into_iter().zip(changes).zip(outcomes) {
            let entry = entry(requested.entity, outcome.map_err(Into::into));
            let place = *places.entry(change.sorted_parts()).or_insert(entries.len());
            match entries.get_mut(place) {
                Some(earlier) => *earlier = entry,
                None => entries.push(entry),
            }
        }
        AlterClientQuotasResponse::default().with_entries(entries)
    })
}

fn change(requested: &RequestEntry) -> QuotaChange {
    let named =
        |part: &RequestEntity| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string));
    QuotaChange {
        entity: requested.entity.iter().map(named).collect(),
        ops: requested.ops.iter().map(|op| (op.key.to_string(), (!op.remove).then_some(op.value))).collect(),
    }
}

fn entry(entity: Vec<RequestEntity>, outcome: Result<(), ResourceError>) -> EntryData {
    let entity = entity.into_iter().map(|RequestEntity { entity_type, entity_name, .. }| {
        EntityData::default().with_entity_type(entity_type).with_entity_name(entity_name)
    });
    let (code, message) = code_and_message(&outcome);
    EntryData::default().with_entity(entity.collect()).with_error_code(code).with_error_message(message)
}

/// The text of a change for the audit log, such as `user=alice producer_byte_rate=1000`.
fn describe(change: &QuotaChange) -> String {
    let entity = change.entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    let values = change.ops.iter().map(|(key, value)| match value {
        Some(value) => format!("{key}={value}"),
        None => format!("{key}=<removed>"),
    });
    entity.chain(values).collect::<Vec<_>>().join(" ")
}
