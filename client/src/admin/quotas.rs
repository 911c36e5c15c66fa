//! Lists and changes client quotas (KIP-546).

use std::{collections::BTreeMap, fmt};

use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
};

use super::{Admin, admin::left_out, outcome, text};
use crate::{ClientError, error::Subject};

/// One user, client id or IP address, or the default for all that have no quota of their own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaName {
    /// The default.
    Default,
    /// A user name without `User:`, a client id, or an IP address.
    Named(String),
}

impl QuotaName {
    /// Returns the name, or `None` for the default.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

/// The clients that a quota applies to: a user, a client id, both together, or an IP address.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// The user.
    pub user: Option<QuotaName>,
    /// The client id.
    pub client_id: Option<QuotaName>,
    /// The IP address. It cannot be combined with the other fields.
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    /// Returns the fields that are set, under Kafka's entity types `user`, `client-id` and `ip`.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &QuotaName)> {
        let parts = [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)];
        parts.into_iter().filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?)))
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(entity_type, name)| match name {
            QuotaName::Default => format!("default {entity_type}"),
            QuotaName::Named(name) => format!("{entity_type} {name}"),
        });
        formatter.write_str(&parts.collect::<Vec<_>>().join(" with "))
    }
}

/// Quota values under Kafka's keys, such as `producer_byte_rate`.
pub type QuotaValues = BTreeMap<String, f64>;

impl Admin {
    /// Returns all quotas.
    ///
    /// # Errors
    /// The caller may not describe the cluster's settings, or the request fails.
    pub async fn describe_quotas(&self) -> Result<BTreeMap<QuotaEntity, QuotaValues>, ClientError> {
        let response = self.query(&DescribeClientQuotasRequest::default()).await?;
        let entries = outcome(response.error_code, response.error_message, response.entries)
            .map_err(|error| ClientError::kafka(Subject::Named("quotas".to_owned()), error))?;
        let quotas = entries.into_iter().flatten().map(|entry| {
            let part = |entity_type| {
                let part = entry.entity.iter().find(|part| part.entity_type.as_str() == entity_type)?;
                Some(part.entity_name.as_ref().map_or(QuotaName::Default, |name| QuotaName::Named(name.to_string())))
            };
            let entity = QuotaEntity { user: part("user"), client_id: part("client-id"), ip: part("ip") };
            (entity, entry.values.iter().map(|quota| (quota.key.to_string(), quota.value)).collect())
        });
        Ok(quotas.collect())
    }

    /// Sets quotas by their keys; a value of `None` removes one. The entity's other quotas stay as they are.
    ///
    /// # Errors
    /// A key or value is invalid for the entity, the caller may not alter the cluster's settings, or the request fails.
    pub async fn alter_quotas(&self, entity: &QuotaEntity, changes: &[(&str, Option<f64>)]) -> Result<(), ClientError> {
        let request = alter_request(entity, changes);
        let result = self.command(|_| request.clone()).await?.entries.pop().ok_or_else(left_out);
        result
            .and_then(|result| outcome(result.error_code, result.error_message, ()))
            .map_err(|error| ClientError::kafka(Subject::Named(format!("quotas of {entity}")), error))
    }
}

fn alter_request(entity: &QuotaEntity, changes: &[(&str, Option<f64>)]) -> AlterClientQuotasRequest {
    let parts = entity.parts().map(|(entity_type, name)| {
        EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.name().map(text))
    });
    let operations = changes.iter().map(|(key, value)| {
        OpData::default().with_key(text(key)).with_value(value.unwrap_or_default()).with_remove(value.is_none())
    });
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(operations.collect());
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}
