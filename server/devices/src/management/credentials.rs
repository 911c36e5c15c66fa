//! Checks, hashes, seals and merges the credentials of a device.

use serde_json::Value;
use tidemark_client::wire::devices::ManageDevicesResponse as Response;

use super::{
    call::{Call, done},
    tenants::{complete_key, take_certificate},
};
use crate::{
    error::{Cause, Result},
    names, password,
    registry::{CREDENTIALS, SEALED_KEY, View},
    schema::{self, bytes, has_twins, items, items_mut, object, remove, text, time, time_ms},
};

const OF_ANY_SECRET: [&str; 5] = ["id", "enabled", "not-before", "not-after", "comment"];
/// A login may have to try each of them.
const SECRETS_MAX: usize = 10;

/// Returns the members that a request can give a secret of a known type, and those that are stored and never shown.
fn members(kind: &Value) -> Option<(&'static [&'static str], &'static [&'static str])> {
    Some(match text(kind) {
        "hashed-password" => {
            (&["pwd-plain", "pwd-hash", "salt", "hash-function"], &["pwd-hash", "salt", "hash-function"])
        }
        "psk" => (&["key"], &[SEALED_KEY]),
        "rpk" => (&["key", "cert", "algorithm"], &["key", "algorithm"]),
        "x509-cert" => (&[], &[]),
        _ => return None,
    })
}

pub(super) fn hide_secrets(credentials: &mut Value) {
    for credential in items_mut(Some(credentials)) {
        let (_, hidden) = members(&credential["type"]).unwrap_or_default();
        items_mut(credential.get_mut("secrets"))
            .iter_mut()
            .for_each(|secret| hidden.iter().for_each(|name| drop(remove(secret, name))));
    }
}

fn allow_only(thing: &Value, names: [&[&str]; 2]) -> Result {
    let unknown =
        thing.as_object().and_then(|members| members.keys().find(|name| !names.concat().contains(&name.as_str())));
    unknown.map_or(Ok(()), |name| {
        Err(Cause::Invalid.because(format!("a credential of this type does not have the property {name:?} there")))
    })
}

fn check(credential: &mut Value) -> Result {
    if credential["type"] == "x509-cert" {
        let subject = match take_certificate(credential)? {
            Some(certificate) => {
                let [first, last] = certificate.validity_ms.map(time);
                credential["secrets"] = vec![object(&mut [("not-before", first), ("not-after", last)])].into();
                Some(certificate.subject)
            }
            // An auth-id that is no distinguished name comes from a CA's template.
            None => names::normalized(text(&credential["auth-id"])),
        };
        subject.into_iter().for_each(|subject| credential["auth-id"] = subject.into());
        Cause::Invalid.unless(
            items(&credential["secrets"]).len() == 1,
            "an x509-cert needs cert, or an auth-id and one secret",
        )?;
    } else if credential["type"] == "hashed-password" {
        names::check_user_name(text(&credential["auth-id"]))?;
    }
    let secrets = items(&credential["secrets"]);
    let is_ordered = |secret: &Value| {
        time_ms(&secret["not-before"]).zip(time_ms(&secret["not-after"])).is_none_or(|(first, last)| first < last)
    };
    for (holds, rule) in [
        (
            names::is_lower_case_word(text(&credential["type"])),
            "the type of a credential has small letters, digits and hyphens",
        ),
        (!text(&credential["auth-id"]).is_empty(), "a credential needs an auth-id"),
        ((1..=SECRETS_MAX).contains(&secrets.len()), "a credential needs 1 to 10 secrets"),
        (secrets.iter().all(is_ordered), "not-before must precede not-after"),
    ] {
        Cause::Invalid.unless(holds, rule)?;
    }
    let Some((own, _)) = members(&credential["type"]) else { return Ok(()) };
    allow_only(credential, [&["type", "auth-id", "enabled", "ext", "secrets"], &[]])?;
    secrets.iter().try_for_each(|secret| allow_only(secret, [&OF_ANY_SECRET, own]))
}

/// Gives new secrets their ids. A secret with an id keeps its hash or its key, unless the request has a new one.
pub(super) fn merge(given: &Value, stored: &[Value], etag: &str) -> Result<Vec<Value>> {
    let (mut credentials, mut count) = (items(given).to_vec(), 0);
    for credential in &mut credentials {
        let earlier =
            stored.iter().find(|one| one["type"] == credential["type"] && one["auth-id"] == credential["auth-id"]);
        let (_, hidden) = members(&credential["type"]).unwrap_or_default();
        for secret in items_mut(credential.get_mut("secrets")) {
            let lacks_key = hidden.first().is_some_and(|name| secret[name].is_null());
            if secret["id"].is_null() {
                Cause::Invalid.unless(!lacks_key, "a new secret needs a password or a key")?;
                count += 1;
                secret["id"] = format!("{etag}-{count}").into();
                continue;
            }
            let known =
                earlier.and_then(|earlier| items(&earlier["secrets"]).iter().find(|one| one["id"] == secret["id"]));
            let known = known.ok_or_else(|| {
                Cause::Invalid.because(format!(
                    "the credential has no secret with the id {}; a new secret has none",
                    secret["id"]
                ))
            })?;
            if secret.as_object().is_some_and(|members| members.len() == 1) {
                secret.clone_from(known);
            } else if lacks_key {
                hidden.iter().for_each(|name| secret[name] = known[name].clone());
            }
        }
        Cause::Invalid.unless(!has_twins(items(&credential["secrets"]), &["id"]), "two secrets have the same id")?;
    }
    Ok(credentials)
}

impl Call<'_> {
    /// Checks credentials, and replaces what must not be stored. `only_checks` saves the time of bcrypt.
    pub(super) async fn prepare_credentials(&self, credentials: &mut Value, only_checks: bool) -> Result {
        let credentials = items_mut(Some(credentials));
        credentials.iter_mut().try_for_each(check)?;
        Cause::Invalid
            .unless(!has_twins(credentials, &["type", "auth-id"]), "two credentials have the same type and auth-id")?;
        for credential in credentials {
            let kind = credential["type"].clone();
            for secret in items_mut(credential.get_mut("secrets")) {
                match text(&kind) {
                    _ if members(&kind).is_none_or(|(own, _)| own.iter().all(|name| secret[name].is_null())) => {}
                    "rpk" => drop(complete_key(secret, "key")?),
                    "psk" => {
                        let key = bytes(&remove(secret, "key")).filter(|key| !key.is_empty());
                        secret[SEALED_KEY] = self
                            .registry
                            .cluster
                            .seal(&key.ok_or_else(|| Cause::Invalid.because("key must be Base64"))?)
                            .await?
                            .into();
                    }
                    _ if secret["pwd-plain"].is_null() => password::check_hash(secret)?,
                    _ => {
                        let plain = text(&remove(secret, "pwd-plain")).to_owned();
                        password::check_plain(&plain)?;
                        secret["pwd-hash"] = if only_checks {
                            "".into()
                        } else {
                            self.devices.passwords.hash(&self.request.tenant, plain).await?
                        };
                        secret["hash-function"] = "bcrypt".into();
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) async fn change_credentials(&self) -> Result<Response> {
        let (mut given, tenant, device) =
            (self.body(&schema::CREDENTIALS, "credentials")?, self.tenant()?, &self.request.device);
        self.prepare_credentials(&mut given, false).await?;
        let mut decide = |view: View<'_>| {
            let stored = self.current(view, &tenant.key(CREDENTIALS, device))?;
            view.set_credentials(&tenant, device, merge(&given, items(&stored["spec"]), &self.etag)?, &self.etag)
        };
        self.registry.update(&mut decide).await?;
        let has_idle = items(&given).iter().any(|one| one["type"] == "psk" || members(&one["type"]).is_none());
        Ok(done(
            None,
            has_idle.then_some("only hashed-password, x509-cert and rpk can log in; other types are just stored"),
        ))
    }
}
