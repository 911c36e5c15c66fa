//! Validates and stores client quotas (Kafka `ClientQuotaControlManager`). The `quota` module enforces them.

use std::{
    collections::{BTreeMap, HashSet},
    net::IpAddr,
};

use super::{
    controller::Controller,
    error::ControllerError::{self, InvalidRequest},
};
use crate::metadata::{EntityType, Image, MetadataRecord, QuotaEntity, QuotaValue};

/// The requested changes for one entity.
#[derive(Debug, Clone, PartialEq)]
pub struct QuotaChange {
    /// The entity types as the protocol names them, each with a name or `None` for the default.
    pub entity: Vec<(String, Option<String>)>,
    /// The keys with their new values. `None` removes a quota.
    pub ops: Vec<(String, Option<f64>)>,
}

impl QuotaChange {
    /// Returns the parts of the entity in sorted order, for comparisons.
    pub fn sorted_parts(&self) -> Vec<(String, Option<String>)> {
        let mut parts = self.entity.clone();
        parts.sort_unstable();
        parts
    }
}

/// The type of a quota's value.
#[derive(Debug, Clone, Copy)]
enum Number {
    Whole { max: f64, name: &'static str },
    Any,
}

const LONG: Number = Number::Whole { max: i64::MAX as f64, name: "LONG" };
const INT: Number = Number::Whole { max: i32::MAX as f64, name: "INT" };

/// The quota keys of users and client ids (Kafka `QuotaConfig`).
const CLIENT_KEYS: [(&str, Number); 4] = [
    ("producer_byte_rate", LONG),
    ("consumer_byte_rate", LONG),
    ("request_percentage", Number::Any),
    ("controller_mutation_rate", Number::Any),
];
/// The quota keys of IP addresses.
const IP_KEYS: [(&str, Number); 1] = [("connection_creation_rate", INT)];

impl Controller {
    /// Sets and removes quotas. Each entity is validated separately, and the valid changes are committed together.
    pub async fn alter_client_quotas(
        &self,
        changes: &[QuotaChange],
        validate_only: bool,
    ) -> Vec<Result<(), ControllerError>> {
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return changes.iter().map(|_| Err(error.clone())).collect(),
        };
        let planned = plan(&self.image.load(), changes);
        let records: Vec<_> = planned.iter().flatten().flatten().cloned().collect();
        let committed = if validate_only { Ok(()) } else { self.commit(&records).await };
        planned.into_iter().map(|planned| planned.and(committed.clone())).collect()
    }
}

fn plan(image: &Image, changes: &[QuotaChange]) -> Vec<Result<Vec<MetadataRecord>, ControllerError>> {
    let mut seen = HashSet::new();
    let planned = changes.iter().map(|change| {
        if !seen.insert(change.sorted_parts()) {
            return Err(InvalidRequest("Ignoring duplicate entity".into()));
        }
        plan_one(image, change)
    });
    planned.collect()
}

fn plan_one(image: &Image, change: &QuotaChange) -> Result<Vec<MetadataRecord>, ControllerError> {
    let mut wanted = BTreeMap::new();
    for (key, value) in &change.ops {
        if wanted.insert(key.as_str(), *value).is_some() {
            return Err(InvalidRequest(format!("Duplicate quota key {key} not updating quota for this entity")));
        }
    }
    let entity = entity_of(&change.entity)?;
    let keys = keys_of(&entity)?;
    let none = BTreeMap::new();
    let known = image.quota_entries().get(&entity).unwrap_or(&none);
    let mut records = Vec::new();
    for (key, value) in wanted {
        let value = value.map(|value| checked(keys, key, value)).transpose()?;
        if known.get(key).copied() != value {
            records.push(MetadataRecord::ClientQuota { entity: entity.clone(), key: key.to_owned(), value });
        }
    }
    Ok(records)
}

fn entity_of(parts: &[(String, Option<String>)]) -> Result<QuotaEntity, ControllerError> {
    let mut entity = QuotaEntity::new();
    for (kind, name) in parts {
        let kind = EntityType::from_name(kind)
            .ok_or_else(|| InvalidRequest(format!("Unhandled client quota entity type: {kind}")))?;
        if name.as_ref().is_some_and(String::is_empty) {
            return Err(InvalidRequest(format!("Empty {} not supported", kind.name())));
        }
        if entity.insert(kind, name.clone()).is_some() {
            let kind = kind.name();
            return Err(InvalidRequest(format!("Invalid client quota entity, duplicate entity entry {kind}")));
        }
    }
    Ok(entity)
}

fn keys_of(entity: &QuotaEntity) -> Result<&'static [(&'static str, Number)], ControllerError> {
    match (entity.get(&EntityType::Ip), entity.len()) {
        (_, 0) => Err(InvalidRequest("Invalid empty client quota entity".into())),
        (None, _) => Ok(&CLIENT_KEYS),
        // Kafka also resolves host names. Here, a slow name server would block all metadata changes.
        (Some(Some(ip)), 1) if ip.parse::<IpAddr>().is_err() => {
            Err(InvalidRequest(format!("{ip} is not a valid IP address.")))
        }
        (Some(_), 1) => Ok(&IP_KEYS),
        _ => Err(InvalidRequest(
            "Invalid quota entity combination: an IP entity cannot be combined with a user or a client id".into(),
        )),
    }
}

fn checked(keys: &[(&str, Number)], key: &str, value: f64) -> Result<QuotaValue, ControllerError> {
    let known = keys.iter().find(|(name, _)| *name == key);
    let (_, number) = known.ok_or_else(|| InvalidRequest(format!("Invalid configuration key {key}")))?;
    if value <= 0.0 {
        return Err(InvalidRequest(format!("Quota {key} must be greater than 0")));
    }
    if let Number::Whole { max, name } = number {
        if value > *max {
            return Err(InvalidRequest(format!("Proposed value for {key} is too large for a {name}.")));
        }
        if (value % 1.0).abs() > 1e-6 {
            return Err(InvalidRequest(format!("{key} cannot be a fractional value.")));
        }
    }
    QuotaValue::new(value).ok_or_else(|| InvalidRequest(format!("Quota {key} must be a finite number")))
}

#[cfg(test)]
mod tests;
