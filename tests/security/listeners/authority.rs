//! A certificate authority that also issues certificates which `tidemark cert` never would.

use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair};

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The authority's own certificate.
    pub pem: String,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        let (mut params, key) = (params(name), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { pem: params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// Returns a CA whose certificate this one has signed.
    pub fn intermediate(&self, name: &str, edit: impl FnOnce(&mut CertificateParams)) -> Self {
        let (mut params, key) = (params(name), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        edit(&mut params);
        Self { pem: params.signed_by(&key, &self.issuer).unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// Returns a keystore whose certificate has `name` as its common name and as its DNS name.
    pub fn issue(&self, name: &str) -> String {
        self.issue_with(name, |_| {})
    }

    /// Returns a revocation list that is long out of date.
    pub fn revoke(&self, serials: &[u64]) -> rcgen::CertificateRevocationList {
        let [then, later] = [2001, 2002].map(|year| rcgen::date_time_ymd(year, 1, 1));
        let revoked = serials.iter().map(|serial| rcgen::RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: then,
            reason_code: None,
            invalidity_date: None,
        });
        let list = rcgen::CertificateRevocationListParams {
            this_update: then,
            next_update: later,
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap()
    }

    pub fn issue_with(&self, name: &str, edit: impl FnOnce(&mut CertificateParams)) -> String {
        let (mut params, key) = (params(name), KeyPair::generate().unwrap());
        edit(&mut params);
        key.serialize_pem() + &params.signed_by(&key, &self.issuer).unwrap().pem()
    }
}

pub fn self_signed(name: &str) -> String {
    self_signed_with(name, |_| {})
}

pub fn self_signed_with(name: &str, edit: impl FnOnce(&mut CertificateParams)) -> String {
    let (mut params, key) = (params(name), KeyPair::generate().unwrap());
    edit(&mut params);
    key.serialize_pem() + &params.self_signed(&key).unwrap().pem()
}

/// Splits a keystore into its key and its certificate.
pub fn split(keystore: &str) -> (&str, &str) {
    keystore.split_at(keystore.find("-----BEGIN CERTIFICATE").unwrap())
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
