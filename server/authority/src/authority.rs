//! Creates a CA and signs certificates with it. Keys are ECDSA P-256 in PKCS#8, which Kafka's clients can read.

use std::{path::Path, time::Duration};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use tidemark_storage::os::clock::Clock;
use tidemark_tls::Summary;

use super::files;
use crate::failure::{Failure, shell_word};

pub const CA_DAYS: u32 = 3650;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The beginning of the names of the CAs that a rotation has made and not finished with.
pub(super) const NEXT: &str = "next-";
/// The limit of RFC 5280.
pub const COMMON_NAME_LEN_MAX: usize = 64;

/// A CA, stored as `NAME.pem` and `NAME-key.pem`.
pub(super) struct Authority {
    /// The whole days for which it remains valid.
    pub days_left: i64,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub fn create(dir: &Path, name: &str) -> Result<(), Failure> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        // An old and a new CA are trusted side by side during a rotation, so their subjects must differ.
        let suffix: String = key.public_key_raw().iter().rev().take(4).map(|byte| format!("{byte:02x}")).collect();
        let kind = name.trim_start_matches(NEXT);
        let mut params = params(&format!("Tidemark {kind} {suffix}"), &[], CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        files::write(dir, &format!("{name}-key.pem"), &key.serialize_pem())?;
        files::write(dir, &format!("{name}.pem"), &params.self_signed(&key).map_err(failed)?.pem())
    }

    pub fn load(dir: &Path, name: &str) -> Result<Self, Failure> {
        let path = dir.join(format!("{name}.pem"));
        let certificate = files::read(&path)?;
        let key_path = dir.join(format!("{name}-key.pem"));
        let key = files::read(&key_path)?;
        if ["ENCRYPTED", "RSA PRIVATE KEY", "EC PRIVATE KEY"].iter().any(|marker| key.contains(marker)) {
            let key_path = shell_word(&key_path);
            return Err(Failure::new(format!("{key_path} is encrypted, or not in the format PKCS#8"))
                .next(format!("replace it with the output of `openssl pkcs8 -topk8 -nocrypt -in {key_path}`")));
        }
        let issuer =
            KeyPair::from_pem(&key).and_then(|key| Issuer::from_ca_cert_pem(&certificate, key)).map_err(|_| {
                Failure::new(format!("{} or its key is damaged", path.display())).next("restore both from a backup")
            })?;
        let end_ms = summary(&certificate).map_or(i64::MAX, |summary| summary.validity_ms[1]);
        let days_left = end_ms.saturating_sub(Clock::system().wall_ms()).div_euclid(DAY.as_millis() as i64);
        Ok(Self { days_left, issuer })
    }

    /// Returns a new private key and its certificate as one PEM text.
    pub fn issue(
        &self,
        common_name: &str,
        hosts: &[String],
        usages: &[ExtendedKeyUsagePurpose],
        days: u32,
    ) -> Result<String, Failure> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        let mut params = params(common_name, hosts, days)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        params.is_ca = IsCa::ExplicitNoCa;
        Ok(key.serialize_pem() + &params.signed_by(&key, &self.issuer).map_err(failed)?.pem())
    }
}

/// Reads the first certificate in a PEM text.
pub(super) fn summary(pem: &str) -> Option<Summary> {
    Summary::of(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
}

fn params(common_name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, Failure> {
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, common_name.get(..COMMON_NAME_LEN_MAX).unwrap_or(common_name));
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(Clock::system().wall_ms().unsigned_abs());
    // Starting a day early tolerates machines whose clocks are behind.
    (params.not_before, params.not_after) = (now - DAY, now + DAY * days);
    Ok(params)
}

#[allow(clippy::needless_pass_by_value, reason = "`map_err` calls it")]
fn failed(cause: rcgen::Error) -> Failure {
    Failure::new(format!("cannot create a certificate: {cause}"))
}
