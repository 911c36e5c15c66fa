//! The core's CA for the ports of its sites. It signs a site's key for the names that an operator has granted to that site.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SubjectPublicKeyInfo, date_time_ymd,
};
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tidemark_client::Rows;

use super::{
    Core,
    registry::{AUTHORITY, EdgeRow, HOSTS},
};
use crate::{
    error::{Result, printable, refused, temporary},
    host::Caller,
    key::from_text,
    message::Grant,
    rows,
    settings::digest_of,
};

const HOSTS_MAX: usize = 32;
/// Devices keep the CA for their whole life.
const CA_DAYS: u32 = 30 * 365;
/// A site renews its certificate every month, so it can be offline for a year.
const CERTIFICATE_DAYS: u32 = 397;

#[derive(Serialize, Deserialize)]
struct Authority {
    /// The certificate, as PEM.
    certificate: String,
    sealed: String,
}

fn hosts_of(rows: &Rows, edge: &str) -> Vec<String> {
    rows::get(rows, &format!("{HOSTS}{edge}")).unwrap_or_default()
}

/// Returns what a site's certificate must have, if it gets one.
pub(super) fn grant_for(rows: &Rows, edge: &str) -> Option<Grant> {
    let hosts = Some(hosts_of(rows, edge)).filter(|hosts| !hosts.is_empty())?;
    Some(Grant { hosts, authority: digest_of(&rows::get::<Authority>(rows, AUTHORITY)?.certificate) })
}

impl Core {
    fn params(&self, name: &str, hosts: Vec<String>, days: u32) -> Result<CertificateParams> {
        let mut params = CertificateParams::new(hosts).map_err(temporary)?;
        params.distinguished_name.push(DnType::CommonName, name);
        // Devices and sites without a battery begin in 1970.
        params.not_before = date_time_ymd(1970, 1, 1);
        params.not_after = params.not_before
            + Duration::from_millis(self.site.now_ms().unsigned_abs())
            + Duration::from_secs(86_400) * days;
        Ok(params)
    }

    fn new_authority(&self) -> Result<Authority> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(temporary)?;
        let mut params =
            self.params(&format!("Tidemark sites {}", self.site.host.cluster().id), Vec::new(), CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(temporary)?.pem();
        Ok(Authority { certificate, sealed: self.site.sealer()?.seal(key.serialize_pem().as_bytes())? })
    }

    /// Replaces the names of a site. The first names of any site create the CA.
    pub async fn grant_hosts(&self, edge: &str, hosts: &[String], caller: &Caller) -> Result<()> {
        self.require_ownership("certificates for sites")?;
        if let Some(wrong) = hosts.iter().find(|host| ServerName::try_from(host.as_str()).is_err()) {
            return Err(refused(format!(
                "`{}` is not a host name or an IP address; leave out any port",
                printable(wrong)
            )));
        } else if hosts.len() > HOSTS_MAX {
            return Err(refused(format!("a site has at most {HOSTS_MAX} names")));
        }
        let (key, authority) = (format!("{HOSTS}{edge}"), self.new_authority()?);
        let mut decide = |rows: &Rows| {
            EdgeRow::of(rows, edge)?;
            if hosts.is_empty() {
                return Ok(vec![(key.clone(), None)]);
            }
            let first = (!rows.contains_key(AUTHORITY)).then(|| rows::put(AUTHORITY, &authority));
            Ok(first.into_iter().chain([rows::put(&key, &hosts)]).collect())
        };
        rows::update(&self.registry, &mut decide).await?;
        self.site.host.audit(caller, "names granted to edge", &format!("{edge}: {}", hosts.join(",")));
        Ok(())
    }

    pub async fn hosts(&self, edge: &str) -> Result<Vec<String>> {
        self.registry.catch_up().await?;
        Ok(hosts_of(&self.registry.rows(), edge))
    }

    /// Returns the CA's certificate as PEM.
    pub async fn authority(&self) -> Result<String> {
        self.registry.catch_up().await?;
        let missing =
            || refused("the core has no CA for sites yet; the first `tidemark edge set NAME --host HOST` creates it");
        Ok(rows::get::<Authority>(&self.registry.rows(), AUTHORITY).ok_or_else(missing)?.certificate)
    }

    /// Signs a site's public key, and returns what it is good for, with the chain as PEM.
    pub(super) fn issue(&self, edge: &str, public_key: &str, caller: &Caller) -> Result<(Grant, String)> {
        let rows = self.registry.rows();
        let (grant, authority) = grant_for(&rows, edge)
            .zip(rows::get::<Authority>(&rows, AUTHORITY))
            .ok_or_else(|| refused("the site has no names"))?;
        drop(rows);
        let key = from_text(public_key).and_then(|der| SubjectPublicKeyInfo::from_der(&der).ok());
        let key = key.ok_or_else(|| refused("the public key is invalid"))?;
        let own = self.site.sealer()?.open(&authority.sealed)?;
        let own = KeyPair::from_pem(&String::from_utf8_lossy(&own)).map_err(temporary)?;
        let issuer = Issuer::from_ca_cert_pem(&authority.certificate, own).map_err(temporary)?;
        // Some clients take the common name for a host, so it must be a granted one or none.
        let name = grant.hosts.iter().find(|host| host.len() <= 64).map_or("a Tidemark site", String::as_str);
        let mut params = self.params(name, grant.hosts.clone(), CERTIFICATE_DAYS)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.is_ca = IsCa::ExplicitNoCa;
        let chain = params.signed_by(&key, &issuer).map_err(temporary)?.pem() + &authority.certificate;
        self.site.host.audit(caller, "certificate issued", &grant.hosts.join(","));
        Ok((grant, chain))
    }
}
