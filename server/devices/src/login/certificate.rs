//! Logins with a client certificate. The issuer leads to the tenant, and only that tenant's CAs can vouch for it.

use std::sync::Arc;

use serde_json::Value;
use tidemark_server_gateway::Unverified;
use tidemark_tls::{Summary, leads_to};

use super::attempt::{Attempt, wrong};
use crate::{
    devices::Devices,
    error::{Cause, Result},
    names::fill,
    registry::{Client, Proof, Tenant},
    schema::{bytes, is_in_force, items, object, text},
};

const KIND: &str = "x509-cert";
const CHAIN_MAX: usize = 6;

impl Devices {
    pub(super) async fn check_certificate(
        &self,
        handshake: &Unverified,
        attempt: &Attempt<'_>,
        claimed: &mut String,
    ) -> Result<Proof> {
        let chain: Vec<_> = handshake.chain.iter().take(CHAIN_MAX).map_while(|der| Summary::of(der)).collect();
        let own = chain.first().ok_or_else(|| wrong("the certificate cannot be read"))?;
        claimed.clone_from(&own.subject);
        let (tenant, anchor) = self.find_anchor(handshake, &chain)?;
        Cause::Unauthorized
            .unless(anchor["ocsp-revocation-enabled"] != true, "the CA demands OCSP, which the broker does not have")?;
        let filled = |member: &str| {
            anchor[member]
                .as_str()
                .map(|template| {
                    fill(template, &own.subject)
                        .ok_or_else(|| wrong("the subject lacks a part that a template of the CA needs"))
                })
                .transpose()
        };
        let auth_id = filled("auth-id-template")?.unwrap_or_else(|| own.subject.clone());
        let is_new = self.registry.read(|view| view.raw(&tenant.auth_key(KIND, &auth_id)).is_none());
        if is_new
            && anchor["auto-provisioning-enabled"] == true
            && tenant.allows(attempt.adapter)
            && tenant.edge().is_none()
        {
            let device = filled("auto-provisioning-device-id-template")?.unwrap_or_else(|| self.registry.new_uuid());
            let authorities =
                (anchor["auto-provision-as-gateway"] == true).then(|| vec![Value::from("auto-provisioning-enabled")]);
            let secrets = vec![object(&mut [("id", self.registry.random_id().into())])];
            let credential =
                object(&mut [("type", KIND.into()), ("auth-id", auth_id.clone().into()), ("secrets", secrets.into())]);
            let client = Client { adapter: attempt.adapter, address: attempt.address, proof: None };
            self.provision(
                &client,
                &tenant,
                &device,
                object(&mut [("authorities", authorities.into())]),
                vec![credential],
            )
            .await?;
        }
        let (proof, _) = self.secrets(Some(tenant), KIND, &auth_id)?.swap_remove(0);
        Ok(Proof { anchor: Some(text(&anchor["public-key"]).to_owned()), expires_ms: own.validity_ms[1], ..proof })
    }

    fn find_anchor(&self, handshake: &Unverified, chain: &[Summary]) -> Result<(Arc<Tenant>, Value)> {
        let (index, now_ms) = (self.registry.login_index(), self.cluster.now_ms());
        let label = handshake.server_name.as_ref().and_then(|name| name.split('.').next()).unwrap_or_default();
        for (top, Summary { issuer, .. }) in chain.iter().enumerate() {
            let is_issuer = |anchor: &Value| anchor["subject-dn"] == **issuer;
            let mut found: Vec<_> = index.by_issuer.get(issuer).into_iter().flatten().collect();
            if found.len() > 1 {
                found.retain(|tenant| tenant.id.eq_ignore_ascii_case(label) || tenant.spec()["alias"] == label);
                Cause::Unauthorized.unless(
                    found.len() == 1,
                    "several tenants trust the CA, and the host name does not begin with the id or alias of one",
                )?;
            }
            let Some(tenant) = found.pop() else { continue };
            let vouches = |anchor: &&Value| {
                is_issuer(anchor)
                    && is_in_force(anchor, now_ms)
                    && bytes(&anchor["public-key"])
                        .is_some_and(|key| leads_to(&handshake.chain[..=top], top, &key, now_ms))
            };
            let anchor = items(&tenant.spec()["trusted-ca"]).iter().find(vouches);
            return Ok((
                tenant.clone(),
                anchor
                    .ok_or_else(|| {
                        wrong(
                            "the certificate or its CA is not valid now, is not for clients, or has a wrong signature",
                        )
                    })?
                    .clone(),
            ));
        }
        Err(wrong("no tenant trusts the issuer of the certificate"))
    }
}
