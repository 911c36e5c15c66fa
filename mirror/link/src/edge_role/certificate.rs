//! Gets and renews the certificate for the site's own ports. The key never leaves the site, whose brokers share it.

use std::time::Duration;

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData};
use serde::{Deserialize, Serialize};

use super::Edge;
use crate::{
    error::{Result, temporary, within},
    key::to_text,
    message::{BYTES_MAX, Grant, Request, receive},
    rows,
    site::STEP_MAX,
};

const ROW: &str = "certificate";
const RENEW_AFTER_MS: u64 = 30 * 86_400_000;
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
struct Certificate {
    grant: Grant,
    /// By the core's clock.
    issued_ms: i64,
    /// The certificates as PEM, and the sealed key.
    chain: String,
    sealed: String,
}

/// Returns a key with a certificate that nobody trusts. The ports of a new site serve it until the core has issued one.
///
/// # Errors
/// The system provides no random numbers.
pub fn placeholder_certificate() -> Result<String> {
    let made = rcgen::generate_simple_self_signed(["no-certificate-from-the-core-yet.invalid".to_owned()])
        .map_err(temporary)?;
    Ok(made.signing_key.serialize_pem() + &made.cert.pem())
}

impl Edge {
    fn certificate(&self) -> Option<Certificate> {
        rows::get(&self.table.rows(), ROW)
    }

    /// Describes a difference between the names that the core has granted and what the site does with them.
    pub(super) fn certificate_problem(&self) -> Option<String> {
        match (self.site.host.wants_certificate(), self.grant.borrow().as_ref()?) {
            (true, None) => Some(format!(
                "the site gets no certificate, because it has no names; `tidemark edge set {} --host HOST` in the core grants them",
                self.identity().current?.name
            )),
            (false, Some(_)) => {
                Some("the site has names for a certificate, but runs without --join-certificate FILE".to_owned())
            }
            _ => None,
        }
    }

    /// Never returns. It runs while the link is up.
    pub(super) async fn keep_renewing(&self) {
        if self.site.host.wants_certificate() {
            let job = self.site.job("link-certificate", "the site's certificate is not renewed");
            job.woken_by(self.grant.subscribe()).every(CHECK_INTERVAL).run(|| self.renew()).await;
        }
        std::future::pending().await
    }

    async fn renew(&self) -> Result<()> {
        let (Some(Some(grant)), Some((core_ms, at))) = (self.grant.borrow().clone(), *self.meter.core_time.lock())
        else {
            return Ok(());
        };
        let now_ms = core_ms.saturating_add(at.elapsed().as_millis() as i64);
        if self.certificate().is_some_and(|own| own.grant == grant && now_ms.abs_diff(own.issued_ms) < RENEW_AFTER_MS) {
            return Ok(());
        }
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(temporary)?;
        let mut opened = self.open(&Request::Certificate(to_text(&key.subject_public_key_info()))).await?;
        let (grant, chain): (Grant, _) = within(STEP_MAX, "the core", receive(&mut opened.wire, BYTES_MAX)).await?;
        tracing::info!(hosts = grant.hosts.join(","), "the core has issued a certificate for this site");
        let sealed = self.site.sealer()?.seal(key.serialize_pem().as_bytes())?;
        let row = rows::put(ROW, &Certificate { grant, issued_ms: now_ms, chain, sealed });
        Ok(self.table.update(&mut |_| vec![row.clone()]).await?)
    }

    /// Gives the stored certificate to this broker. It returns at once if the broker wants none.
    pub(super) async fn keep_installing(&self) {
        let step = || async {
            let Some(own) = self.certificate() else { return Ok(()) };
            let key = self.site.sealer()?.open(&own.sealed)?;
            self.site
                .host
                .install_certificate(&(String::from_utf8_lossy(&key).into_owned() + &own.chain))
                .map_err(temporary)
        };
        if self.site.host.wants_certificate() {
            let job = self.site.job("link-keystore", "the site's certificate cannot be written to its file");
            job.woken_by(self.table.subscribe()).run(step).await;
        }
    }
}
