//! DescribeClientQuotas (KIP-546): lists the quotas of the users, client ids and addresses that match a filter.

use std::collections::BTreeMap;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DescribeClientQuotasRequest, DescribeClientQuotasResponse,
        describe_client_quotas_request::ComponentData,
        describe_client_quotas_response::{EntityData, EntryData, ValueData},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{NONE, denial_text},
        reply::HandlerAction,
        topic::text,
    },
    metadata::{EntityType, Operation, QuotaEntity, QuotaValue},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 1,
    fields: &[
        field(
            "components",
            Kind::Array(&[
                field("entity_type", Kind::String),
                field("match_type", Kind::Int8),
                field("match", Kind::String).nullable_since(0),
            ]),
        ),
        field("strict", Kind::Bool),
    ],
};

/// The condition on one part of an entity.
enum NameFilter {
    /// This name, or the default.
    Exactly(Option<StrBytes>),
    /// Any name, including the default.
    Any,
}

type Filter = BTreeMap<EntityType, NameFilter>;
/// An error and its message.
type FilterError = (ResponseError, String);

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeClientQuotasRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::DescribeConfigs) {
        let response = DescribeClientQuotasResponse::default()
            .with_error_code(denial.code())
            .with_error_message(denial_text(denial))
            .with_entries(None);
        return HandlerAction::ready(&response, context.version);
    }
    let filter = match filter(&request.components) {
        Ok(filter) => filter,
        Err((error, message)) => {
            let response = DescribeClientQuotasResponse::default().with_error_code(error.code()).with_entries(None);
            return HandlerAction::ready(&response.with_error_message(Some(text(&message))), context.version);
        }
    };
    let image = context.broker.controller.image();
    let found = image.client_quotas().iter().filter(|(entity, _)| matches(&filter, entity, request.strict));
    let entries = found.map(|(entity, quotas)| entry(entity, quotas)).collect();
    let response = DescribeClientQuotasResponse::default()
        .with_error_code(NONE)
        .with_error_message(None)
        .with_entries(Some(entries));
    HandlerAction::ready(&response, context.version)
}

fn filter(components: &[ComponentData]) -> Result<Filter, FilterError> {
    let invalid = |message: &str| (ResponseError::InvalidRequest, message.to_owned());
    let mut filter = Filter::new();
    for ComponentData { entity_type, match_type, _match: name, .. } in components {
        if entity_type.is_empty() {
            return Err(invalid("Invalid empty entity type."));
        }
        let kind = EntityType::from_name(entity_type)
            .ok_or_else(|| (ResponseError::UnsupportedVersion, format!("Unsupported entity type {entity_type}")))?;
        let wanted = match (*match_type, name) {
            (0, Some(name)) => NameFilter::Exactly(Some(name.clone())),
            (1, None) => NameFilter::Exactly(None),
            (2, None) => NameFilter::Any,
            (0, None) => return Err(invalid("An exact match needs a name.")),
            (1 | 2, Some(_)) => return Err(invalid("Only an exact match has a name.")),
            (other, _) => return Err(invalid(&format!("Unknown match type {other}"))),
        };
        if filter.insert(kind, wanted).is_some() {
            return Err(invalid(&format!("Entity type {entity_type} cannot appear more than once in the filter.")));
        }
    }
    if filter.contains_key(&EntityType::Ip) && filter.len() > 1 {
        return Err(invalid("An IP filter component cannot be combined with a user or a client id."));
    }
    Ok(filter)
}

fn matches(filter: &Filter, entity: &QuotaEntity, strict: bool) -> bool {
    let fits = |(kind, wanted): (&EntityType, &NameFilter)| match (entity.get(kind), wanted) {
        (Some(name), NameFilter::Exactly(wanted)) => name.as_deref() == wanted.as_deref(),
        (found, NameFilter::Any) => found.is_some(),
        (None, NameFilter::Exactly(_)) => false,
    };
    (!strict || entity.len() == filter.len()) && filter.iter().all(fits)
}

fn entry(entity: &QuotaEntity, quotas: &BTreeMap<String, QuotaValue>) -> EntryData {
    let parts = entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(kind.name().into()).with_entity_name(name.as_deref().map(text))
    });
    let values = quotas.iter().map(|(key, value)| ValueData::default().with_key(text(key)).with_value(value.get()));
    EntryData::default().with_entity(parts.collect()).with_values(values.collect())
}
