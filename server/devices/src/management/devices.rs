//! Adds, changes and deletes devices.

use serde_json::Value;
use tidemark_client::wire::devices::ManageDevicesResponse as Response;

use super::{
    call::{Call, done},
    credentials::merge,
};
use crate::{
    error::{Cause, Result},
    names,
    registry::{DEVICE, NewDevice, View},
    schema::{self, ANY, Shape, is_enabled, items, items_mut, parse, remove, text, time},
};

/// The devices in one batch of the registry.
const BATCH_MAX: usize = 100;
const IMPORT_BYTES_MAX: usize = 1 << 20;
const IMPORT: Shape =
    Shape::List(&Shape::Closed(&[("id!", Shape::Text), ("device!", ANY), ("credentials!", schema::CREDENTIALS)]));

/// Checks a device, and returns a warning if it has members without an effect.
fn complete(spec: &mut Value) -> Result<Option<&'static str>> {
    schema::DEVICE.check(spec, "device")?;
    let has = |name: &str| !items(&spec[name]).is_empty();
    Cause::Invalid.unless(
        !has("memberOf") || !(has("via") || has("viaGroups")),
        "a device with memberOf cannot have via or viaGroups",
    )?;
    remove(spec, "status");
    spec["enabled"] = is_enabled(spec).into();
    let has_idle = ["downstream-message-mapper", "upstream-message-mapper", "command-endpoint"]
        .iter()
        .any(|name| !spec[name].is_null());
    Ok(has_idle.then_some("mappers and command-endpoint are stored, but have no effect"))
}

impl Call<'_> {
    pub(super) async fn add_device(&self) -> Result<Response> {
        let mut spec = self.body(&ANY, "device")?;
        let (warning, tenant) = (complete(&mut spec)?, self.tenant()?);
        let new = [NewDevice { id: self.id_or_new(&self.request.device), spec, credentials: Vec::new() }];
        self.registry.update(&mut |view| view.add_devices(&tenant, &new, &self.etag)).await?;
        Ok(done(Some(format!("/v1/devices/{}/{}", tenant.id, new[0].id)), warning))
    }

    /// Adds up to 100 devices with their credentials, all or none. With `check`, it only finds the errors.
    pub(super) async fn import(&self) -> Result<Response> {
        let (tenant, only_checks, mut new) = (self.tenant()?, self.flag("check")? == Some(true), Vec::new());
        let all = Some(&self.request.body).filter(|body| body.len() <= IMPORT_BYTES_MAX).and_then(|body| parse(body));
        let mut all = all
            .filter(|all| items(all).len() <= BATCH_MAX)
            .ok_or_else(|| Cause::Invalid.because("an import is JSON of up to 1 MiB with up to 100 devices"))?;
        IMPORT.check(&mut all, "import")?;
        for one in items_mut(Some(&mut all)) {
            let (id, mut spec, mut credentials) =
                (text(&one["id"]).to_owned(), one["device"].take(), one["credentials"].take());
            let checked = async {
                names::check_device_id(&id).and(complete(&mut spec))?;
                self.check_size(spec.to_string().len().max(credentials.to_string().len()))?;
                self.prepare_credentials(&mut credentials, only_checks).await?;
                merge(&credentials, &[], &self.etag)
            };
            let credentials =
                checked.await.map_err(|error| error.cause.because(format!("device {id:.255?}: {error}")))?;
            new.push(NewDevice { id, spec, credentials });
        }
        let mut decide = |view: View<'_>| view.add_devices(&tenant, &new, &self.etag);
        if only_checks {
            return self.registry.read(decide).map(|_| done(None, None));
        }
        self.registry.update(&mut decide).await?;
        new.iter().for_each(|one| {
            self.devices.cluster.broker.audit(
                self.actor,
                "device added",
                &format!("/v1/devices/{}/{}", tenant.id, one.id),
            )
        });
        Ok(done(None, None))
    }

    pub(super) async fn change_device(&self) -> Result<Response> {
        let mut spec = self.body(&ANY, "device")?;
        let (warning, key) = (complete(&mut spec)?, self.tenant()?.key(DEVICE, &self.request.device));
        let mut decide = |view: View<'_>| {
            spec["status"] = self.current(view, &key)?["spec"]["status"].take();
            spec["status"]["updated"] = time(self.devices.cluster.now_ms());
            Ok(vec![View::versioned(key.clone(), &self.etag, spec.clone())])
        };
        self.registry.update(&mut decide).await.map(|()| done(None, warning))
    }

    /// Without a device in the request, this deletes all of the tenant.
    pub(super) async fn delete_devices(&self) -> Result<Response> {
        let (tenant, device, mut has_more) = (self.tenant()?, &self.request.device, true);
        let key = tenant.key(DEVICE, device);
        while std::mem::take(&mut has_more) {
            let mut decide = |view: View<'_>| {
                if !device.is_empty() {
                    return self.current(view, &key).map(|_| view.remove_device(&tenant, device));
                }
                Cause::Forbidden.unless(
                    !tenant.is_from_core,
                    "the core has registered this tenant; delete single devices, or all in the core",
                )?;
                has_more = view.own.under(&key).nth(BATCH_MAX).is_some();
                Ok(view.own.under(&key).take(BATCH_MAX).flat_map(|(id, _)| view.remove_device(&tenant, &id)).collect())
            };
            self.registry.update(&mut decide).await?;
        }
        Ok(done(None, None))
    }
}
