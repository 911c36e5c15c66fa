//! What a login that names no tenant needs to know about all of them.

use std::{collections::BTreeMap, sync::Arc};

use super::{AdapterType, Tenant};
use crate::schema::items;

pub(crate) struct LoginIndex {
    /// The protocols in which some tenant takes messages without a login.
    pub open: Vec<AdapterType>,
    /// The tenants that trust a CA, by its subject.
    pub by_issuer: BTreeMap<String, Vec<Arc<Tenant>>>,
}

impl LoginIndex {
    pub fn of(tenants: &[Arc<Tenant>]) -> Self {
        let (mut open, mut by_issuer) =
            (vec![AdapterType::Http, AdapterType::Mqtt, AdapterType::Amqp], BTreeMap::<_, Vec<_>>::new());
        open.retain(|adapter| tenants.iter().any(|tenant| tenant.is_open(*adapter)));
        for tenant in tenants {
            for subject in items(&tenant.spec()["trusted-ca"]).iter().filter_map(|anchor| anchor["subject-dn"].as_str())
            {
                by_issuer.entry(subject.to_owned()).or_default().push(tenant.clone());
            }
        }
        // A CA that changes its key is listed twice.
        by_issuer.values_mut().for_each(|trusting| trusting.dedup_by(|one, other| one.id == other.id));
        Self { open, by_issuer }
    }
}
