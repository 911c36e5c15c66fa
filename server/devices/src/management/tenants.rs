//! Adds and changes tenants.

use serde_json::Value;
use tidemark_client::wire::devices::ManageDevicesResponse as Response;
use tidemark_tls::{Summary, TokenKey};

use super::{
    call::{Call, done},
    succession::APPOINTING,
};
use crate::{
    config::LIFETIME_MAX_MS,
    error::{Cause, Result},
    names,
    registry::{INHERITS, TENANT, Tenant, View, encode},
    schema::{self, base64, bytes, has_twins, items, items_mut, object, remove, text, time},
};

/// A tenant that serves itself must not be able to fill the broker.
const LIMITS_WITH_USER: [(&str, &str, i64); 2] =
    [("registration-limits", "max-devices", 10_000), ("resource-limits", "max-connections", 2000)];
const KEY_RULE: &str =
    "a key must be RSA with at least 2,048 bits, P-256, P-384 or Ed25519, as a SubjectPublicKeyInfo in Base64";

/// Removes the member `cert`, and returns the certificate if there was one.
pub(super) fn take_certificate(thing: &mut Value) -> Result<Option<Summary>> {
    let read = |cert| {
        bytes(&cert)
            .and_then(|der| Summary::of(&der))
            .ok_or_else(|| Cause::Invalid.because("cert must be the DER of a certificate in Base64"))
    };
    Some(remove(thing, "cert")).filter(|cert| !cert.is_null()).map(read).transpose()
}

/// Fills in the key, its algorithm and its validity from `cert`, or checks the key. Returns the certificate's subject.
pub(super) fn complete_key(thing: &mut Value, member: &str) -> Result<Option<String>> {
    let certificate = take_certificate(thing)?;
    if let Some(Summary { key, validity_ms: [first_ms, last_ms], .. }) = &certificate {
        (thing[member], thing["not-before"], thing["not-after"]) = (base64(key), time(*first_ms), time(*last_ms));
    }
    let key = bytes(&thing[member])
        .and_then(|der| TokenKey::from_der(&der))
        .ok_or_else(|| Cause::Invalid.because(KEY_RULE))?;
    thing["algorithm"] = key.algorithm().into();
    Ok(certificate.map(|certificate| certificate.subject))
}

impl Call<'_> {
    fn tenant_spec(&self) -> Result<Value> {
        let mut spec = self.body(&schema::TENANT, "tenant")?;
        for anchor in items_mut(spec.get_mut("trusted-ca")) {
            let subject =
                complete_key(anchor, "public-key")?.or_else(|| names::normalized(text(&anchor["subject-dn"])));
            let is_complete = subject.is_some() && !anchor["not-before"].is_null() && !anchor["not-after"].is_null();
            Cause::Invalid
                .unless(is_complete, "a trusted CA needs cert, or subject-dn, public-key, not-before and not-after")?;
            (anchor["subject-dn"], anchor["id"]) = (subject.into(), self.id_or_new(text(&anchor["id"])).into());
            let mut templates = ["auth-id-template", "auto-provisioning-device-id-template"]
                .into_iter()
                .filter_map(|name| anchor[name].as_str());
            let rule = "a template needs {{subject-dn}}, {{subject-cn}}, {{subject-ou}} or {{subject-o}}";
            Cause::Invalid.unless(templates.all(|template| names::fill(template, "CN=a,OU=a,O=a").is_some()), rule)?;
        }
        let has_days = |period: &Value| period["mode"] != "days" || !period["no-of-days"].is_null();
        for (holds, rule) in [
            (
                spec["adapters"].as_array().is_none_or(|all| !all.is_empty() && !has_twins(all, &["type"])),
                "adapters must have at least one entry, and each type once",
            ),
            (
                spec["alias"].as_str().is_none_or(names::is_lower_case_word),
                "an alias has up to 63 small letters, digits and hyphens",
            ),
            (
                spec["ext"]["command-ttl"].as_i64() <= Some(LIFETIME_MAX_MS / 1000),
                "ext.command-ttl has seconds, up to 30 days",
            ),
            (!has_twins(items(&spec["trusted-ca"]), &["id"]), "two trusted CAs have the same id"),
            (
                ["data-volume", "connection-duration"]
                    .iter()
                    .all(|name| has_days(&spec["resource-limits"][name]["period"])),
                "a period of days needs no-of-days",
            ),
        ] {
            Cause::Invalid.unless(holds, rule)?;
        }
        let has_user =
            || self.registry.tenant(&self.request.tenant).is_some_and(|own| !own.administrators().is_empty());
        let gets_first_user =
            self.parameter("user").is_some() || (self.parameter(APPOINTING[0]).is_some() && !has_user());
        for (section, name, default) in LIMITS_WITH_USER.into_iter().filter(|_| gets_first_user) {
            spec[section][name] = spec[section][name].as_i64().unwrap_or(default).into();
        }
        spec["enabled"] = schema::is_enabled(&spec).into();
        Ok(spec)
    }

    /// Returns the tenant as the call leaves it.
    fn next_tenant(&self, view: View<'_>, id: &str, spec: &Value, is_new: bool) -> Result<Tenant> {
        let key = [TENANT, id].concat();
        let mut row = match is_new {
            true if view.raw(&key).is_some() => {
                return Err(Cause::Conflict.because(format!("the tenant {id} already exists")));
            }
            true => object(&mut [
                ("uid", self.etag.clone().into()),
                ("created", self.devices.cluster.now_ms().into()),
                ("edge", self.parameter("edge").into()),
            ]),
            false => self.current(view, &key)?,
        };
        self.edit_lists(view, id, &mut row, is_new)?;
        (row["etag"], row["spec"]) = (self.etag.clone().into(), spec.clone());
        let may_conflict = !spec["alias"].is_null() || !spec["trusted-ca"].is_null();
        let others = if may_conflict { view.tenants() } else { Vec::new() };
        for other in others.iter().filter(|other| other.id != id) {
            let is_same = |name: &str| !spec[name].is_null() && spec[name] == other.spec()[name];
            Cause::Conflict.unless(!is_same("alias"), "another tenant has this alias")?;
            let is_shared = |own: &Value| {
                items(&other.spec()["trusted-ca"]).iter().any(|theirs| theirs["subject-dn"] == own["subject-dn"])
            };
            let is_distinct = is_same("trust-anchor-group") || !items(&spec["trusted-ca"]).iter().any(is_shared);
            Cause::Conflict.unless(
                is_distinct,
                "another tenant trusts a CA with the same name, and is not in the same trust-anchor-group",
            )?;
        }
        Ok(Tenant::new(id, row, false))
    }

    /// The topics exist before the tenant does, and its user gets rights only afterwards.
    pub(super) async fn store_tenant(&self, is_new: bool) -> Result<Response> {
        let (id, spec) = (self.id_or_new(&self.request.tenant), self.tenant_spec()?);
        let tenant = self.registry.read(|view| self.next_tenant(view, &id, &spec, is_new))?;
        let before = self.registry.tenant(&id);
        let inherits = self.check_inheritance(&tenant, before.as_deref())?;
        self.prepare(&tenant, before.as_deref()).await?;
        if let Some(before) = &before {
            // The row names them until they have lost their rights, so that an interrupted change can be repeated.
            let mut tenancy = before.tenancy(&self.devices.config.topics);
            tenancy.administrators.retain(|user| !tenant.administrators().contains(&&**user));
            self.registry.revoke_rights(&tenancy, &tenancy.administrators).await?;
        }
        let mut decide = |view: View<'_>| {
            let mut next = self.next_tenant(view, &id, &spec, is_new)?;
            remove(&mut next.row, INHERITS);
            if inherits {
                next.row[INHERITS] = true.into();
            }
            Ok([Self::remains_taken(view, &next), vec![([TENANT, &id].concat(), encode(next.row))]].concat())
        };
        self.registry.update(&mut decide).await?;
        self.grant(&tenant, before.as_deref()).await.map_err(|error| {
            error.cause.because(format!("the tenant is stored, but not its ACLs and quotas: {error}; repeat the options with `tidemark tenant set {id}`"))
        })?;
        let warning = match items(&spec["trusted-ca"]).iter().any(|anchor| anchor["ocsp-revocation-enabled"] == true) {
            true => Some("the broker has no OCSP, so it refuses the certificates of a CA with ocsp-revocation-enabled"),
            false if !tenant.clashes().is_empty() => Some(
                "an edge has records of its own under this id, so the tenant's users get its topics only with --adopt",
            ),
            false => spec.get("tracing").map(|_| "tracing is stored, but has no effect"),
        };
        Ok(done(is_new.then(|| format!("/v1/tenants/{id}")), warning))
    }
}
