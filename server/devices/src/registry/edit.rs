//! Derives the rows that add, change or remove a device. They are committed together, so an auth-id has one owner.

use std::collections::BTreeSet;

use serde_json::Value;
use tidemark_client::RowChanges;

use super::{CREDENTIALS, DEVICE, Tenant, View, encode};
use crate::{
    error::{Cause, Result},
    schema::{items, object, text, time},
};

pub(crate) struct NewDevice {
    pub id: String,
    pub spec: Value,
    pub credentials: Vec<Value>,
}

fn auth_keys(tenant: &Tenant, credentials: &[Value]) -> Vec<String> {
    credentials.iter().map(|one| tenant.auth_key(text(&one["type"]), text(&one["auth-id"]))).collect()
}

impl View<'_> {
    pub fn versioned(key: String, etag: &str, spec: Value) -> (String, Option<bytes::Bytes>) {
        (key, encode(object(&mut [("etag", etag.into()), ("spec", spec)])))
    }

    pub fn add_devices(&self, tenant: &Tenant, devices: &[NewDevice], etag: &str) -> Result<RowChanges> {
        Cause::NotFound.unless(self.has_scope(&tenant.scope), "the tenant was deleted")?;
        let (mut changes, mut taken) = (RowChanges::new(), BTreeSet::new());
        for NewDevice { id, spec, credentials } in devices {
            let (key, mut spec) = (tenant.key(DEVICE, id), spec.clone());
            if self.raw(&key).is_some() {
                return Err(Cause::Conflict.because(format!("the tenant {} already has the device {id}", tenant.id)));
            }
            spec["status"]["created"] = time(self.registry.cluster.now_ms());
            let mut own = self.set_credentials(tenant, id, credentials.clone(), etag)?;
            own.push(Self::versioned(key, etag, spec));
            if own.iter().any(|(key, _)| taken.contains(key)) {
                return Err(
                    Cause::Conflict.because(format!("the request has the id or an auth-id of the device {id} twice"))
                );
            }
            taken.extend(own.iter().map(|(key, _)| key.clone()));
            changes.append(&mut own);
        }
        match tenant.limit("registration-limits", "max-devices") {
            Some(max) if (self.device_count(tenant) + devices.len()) as u64 > max => {
                Err(Cause::Forbidden.because(format!(
                    "the tenant may have {max} devices; `tidemark tenant set {} --max-devices N` raises that",
                    tenant.id
                )))
            }
            _ => Ok(changes),
        }
    }

    pub fn set_credentials(
        &self,
        tenant: &Tenant,
        device: &str,
        credentials: Vec<Value>,
        etag: &str,
    ) -> Result<RowChanges> {
        let is_within = tenant
            .limit("registration-limits", "max-credentials-per-device")
            .is_none_or(|max| credentials.len() as u64 <= max);
        Cause::Forbidden.unless(is_within, "the credentials exceed the tenant's max-credentials-per-device")?;
        let (key, wanted) = (tenant.key(CREDENTIALS, device), auth_keys(tenant, &credentials));
        let earlier = auth_keys(tenant, items(&self.spec(&key).unwrap_or_default()));
        let mut changes: RowChanges =
            earlier.into_iter().filter(|key| !wanted.contains(key)).map(|key| (key, None)).collect();
        for (key, credential) in wanted.into_iter().zip(&credentials) {
            if self.raw(&key).is_some_and(|owner| owner != device) {
                return Err(Cause::Conflict
                    .because(format!("another device of the tenant has the auth-id {}", credential["auth-id"])));
            }
            changes.push((key, Some(device.to_owned().into())));
        }
        changes.push(Self::versioned(key, etag, credentials.into()));
        Ok(changes)
    }

    pub fn remove_device(&self, tenant: &Tenant, device: &str) -> RowChanges {
        let own = [DEVICE, CREDENTIALS].map(|kind| tenant.key(kind, device));
        auth_keys(tenant, items(&self.spec(&own[1]).unwrap_or_default()))
            .into_iter()
            .chain(own)
            .map(|key| (key, None))
            .collect()
    }
}
