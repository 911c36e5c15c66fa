//! AlterClientQuotas (KIP-546): limits for users, clients and addresses, set and taken away.

use std::collections::HashMap;

use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse,
    alter_client_quotas_request::{EntityData as AskedEntity, EntryData as Asked},
    alter_client_quotas_response::{EntityData, EntryData},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::Handling,
        topic::text,
    },
    controller::{ControllerError, QuotaChange},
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

pub(in crate::api) fn handle(context: &RequestContext, request: AlterClientQuotasRequest) -> Handling {
    let controller = context.broker.controller.clone();
    Handling::decided(context.version, async move {
        let changes: Vec<_> = request.entries.iter().map(change).collect();
        let outcomes = controller.alter_client_quotas(&changes, request.validate_only).await;
        // as in Kafka's map: each entity once, with what was said of it last
        let mut places = HashMap::new();
        let mut entries: Vec<EntryData> = Vec::with_capacity(outcomes.len());
        for ((asked, change), outcome) in request.entries.into_iter().zip(changes).zip(outcomes) {
            let entry = entry(asked.entity, outcome);
            let place = *places.entry(change.whom()).or_insert(entries.len());
            match entries.get_mut(place) {
                Some(earlier) => *earlier = entry,
                None => entries.push(entry),
            }
        }
        AlterClientQuotasResponse::default().with_entries(entries)
    })
}

fn change(asked: &Asked) -> QuotaChange {
    let named = |part: &AskedEntity| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string));
    QuotaChange {
        entity: asked.entity.iter().map(named).collect(),
        ops: asked.ops.iter().map(|op| (op.key.to_string(), (!op.remove).then_some(op.value))).collect(),
    }
}

fn entry(entity: Vec<AskedEntity>, outcome: Result<(), ControllerError>) -> EntryData {
    let entity = entity.into_iter().map(|AskedEntity { entity_type, entity_name, .. }| {
        EntityData::default().with_entity_type(entity_type).with_entity_name(entity_name)
    });
    let entry = EntryData::default().with_entity(entity.collect());
    match outcome {
        Ok(()) => entry.with_error_code(NONE).with_error_message(None),
        Err(error) => entry.with_error_code(error.error_code()).with_error_message(Some(text(&error.to_string()))),
    }
}
