//! Finds the certificate of a private key among those of a keystore, and puts its chain in order.

use std::sync::Arc;

use rustls::{
    crypto::CryptoProvider,
    pki_types::UnixTime,
    sign::{CertifiedKey, SigningKey},
};

use crate::{
    Content, Role, Store, StoreError,
    certificate::Certificate,
    defects::{self, NEW_KEY},
    encryption::Attempt,
    private_key::PrivateKey,
};

/// Matching keys to certificates takes the product of their numbers.
const KEYS_MAX: usize = 16;
const CERTIFICATES_MAX: usize = 1000;

/// A private key with its certificate chain.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The key, its certificate, and then the issuers that the keystore has.
    pub certified: Arc<CertifiedKey>,
    /// An error if the key is not encrypted and every user can read its file. A broker refuses such a key.
    pub exposure: Option<StoreError>,
    /// What the operator may not expect: a password without a use, or further keys.
    pub notes: Vec<String>,
}

impl Identity {
    pub(crate) fn load(
        main: &Content,
        separate: Option<Result<&Content, StoreError>>,
        provider: &CryptoProvider,
    ) -> Result<Self, StoreError> {
        let (mut entries, mut holder) = (main.entries()?, main);
        let mut ders = [&entries.certificates[..], &entries.chain_only].concat();
        let no_certificate = entries.lack("certificate", "add the key's certificate, or set ssl.certificate.location");
        let is_key_unused = separate.is_some() && !entries.keys.is_empty();
        if let Some(content) = separate.filter(|_| entries.keys.is_empty()) {
            holder = content?;
            entries = holder.entries()?;
            ders.extend([&entries.certificates[..], &entries.chain_only].concat());
        }
        let Content { store, is_readable_by_all, .. } = holder;
        if entries.keys.is_empty() {
            let advice = "add the certificate's key, or set ssl.key.location";
            return Err(store.error(entries.lack("complete private key", advice)));
        }
        if ders.is_empty() {
            return Err(main.store.error(no_certificate));
        }
        if entries.keys.len() > KEYS_MAX || ders.len() > CERTIFICATES_MAX {
            return Err(store.error("a keystore may have 16 keys and 1,000 certificates; remove those of others"));
        }
        let certificates = Certificate::parse_all(&ders).map_err(|problem| main.store.error(problem))?;
        let mut attempts = Attempt::all(store.passwords.iter().rev());
        let keys: Vec<_> = entries.keys.iter().map(|key| key.open(&mut attempts, &store.passwords)).collect();
        let pairs = keys.iter().flatten().flat_map(|key| pairs(key, &certificates, provider));
        // A file may also hold the key of its CA, or the expired predecessor of a certificate.
        let now = UnixTime::now();
        let best = pairs.min_by_key(|(_, _, own)| (own.is_ca(), defects::validity(own, now).is_some()));
        let Some((key, signer, own)) = best else { return Err(store.error(mismatch(&keys, &certificates, provider))) };
        let exposure =
            store.path().filter(|_| *is_readable_by_all && keys.iter().flatten().any(|key| !key.is_protected));
        let chain = chain(own, &certificates).into_iter().map(|certificate| certificate.der.to_vec().into());
        let mut exposure = exposure.map(|path| {
            store.error(format!("every user can read the private key; run `chmod 600 {}`", path.display()))
        });
        let mut notes = notes(store, key, keys.len(), own, is_key_unused);
        notes.extend(exposure.take_if(|_| store.is_lenient).map(|error| error.problem));
        Ok(Self { certified: Arc::new(CertifiedKey::new(chain.collect(), signer)), exposure, notes })
    }

    /// Returns the certificate of the key, in DER.
    pub fn certificate(&self) -> &[u8] {
        self.certified.cert.first().map_or(&[], |certificate| certificate)
    }

    /// Returns the reasons for which peers may refuse the chain in this role. The validity of the key's own
    /// certificate is left to [`validity_problem`](crate::validity_problem).
    pub fn defects(&self, role: Role, now: UnixTime) -> Vec<String> {
        let chain = Certificate::parse_all(&self.certified.cert).unwrap_or_default();
        let Some((own, issuers)) = chain.split_first() else { return Vec::new() };
        let issuers = issuers.iter().filter(|issuer| !issuer.is_self_issued());
        let mut found = defects::of_own(own, role);
        found.extend(issuers.flat_map(|issuer| defects::of_issuer(issuer, now)));
        found
    }
}

type Pair<'a> = (&'a PrivateKey, Arc<dyn SigningKey>, &'a Certificate<'a>);

fn pairs<'a>(key: &'a PrivateKey, certificates: &'a [Certificate<'a>], provider: &CryptoProvider) -> Vec<Pair<'a>> {
    let loaded = key.load(provider);
    let pair = |certificate: &'a Certificate<'a>| {
        let signer = loaded.clone().or_else(|| key.load_with(certificate, provider))?;
        let belongs = signer.public_key()?.as_ref() == certificate.x509.public_key().raw;
        belongs.then_some((key, signer, certificate))
    };
    certificates.iter().filter_map(pair).collect()
}

/// Returns a certificate and all its issuers, nearest first. A cross-signed CA has more than one certificate.
fn chain<'a>(own: &'a Certificate<'a>, all: &'a [Certificate<'a>]) -> Vec<&'a Certificate<'a>> {
    let (mut chain, mut place) = (vec![own], 0);
    while let Some(&last) = chain.get(place) {
        for issuer in all.iter().filter(|issuer| last.is_issued_by(issuer) && (place > 0 || !own.is_self_issued())) {
            if chain.iter().all(|known| known.der != issuer.der) {
                chain.push(issuer);
            }
        }
        place += 1;
    }
    chain
}

/// Explains why no key has a certificate.
fn mismatch(keys: &[Result<PrivateKey, String>], all: &[Certificate<'_>], provider: &CryptoProvider) -> String {
    if let Some(problem) = keys.iter().find_map(|key| key.as_ref().err()) {
        return problem.clone();
    }
    let is_issuer = |issuer: &&Certificate<'_>| all.iter().any(|own| own.der != issuer.der && own.is_issued_by(issuer));
    let Some(own) = all.iter().find(|certificate| !is_issuer(certificate)).or(all.first()) else {
        return String::new();
    };
    let is_usable = |key: &PrivateKey| key.load(provider).is_some() || key.scalar().is_some();
    match defects::key(own) {
        Some(defect) => defect,
        None if keys.iter().flatten().any(is_usable) => format!(
            "the private key does not belong to {own} or to any other in the keystore; use the key from which its \
             request was made"
        ),
        None => format!("the private key is damaged, or unusable, as RSA with the exponent 3 is; {NEW_KEY}"),
    }
}

fn notes(store: &Store, key: &PrivateKey, key_count: usize, own: &Certificate<'_>, is_key_unused: bool) -> Vec<String> {
    let unused = store.passwords.iter().filter(|password| password.value.is_some() && !key.is_protected);
    let unused = unused.map(|password| format!("{} is set, but the private key is not encrypted", password.key));
    let separate = is_key_unused.then(|| format!("{} has a key, so the separate one is not used", store.key()));
    unused
        .chain(separate)
        .chain((key_count > 1).then(|| format!("the keystore has {key_count} keys, and {own} is used")))
        .collect()
}
