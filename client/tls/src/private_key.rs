//! Decrypts a private key, and loads it for a certificate.

use std::sync::Arc;

use der::{
    AnyRef, Decode, Encode, Tag, TagNumber, Tagged,
    asn1::{BitStringRef, OctetStringRef},
};
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::{crypto::CryptoProvider, pki_types::PrivateKeyDer, sign::SigningKey};

use crate::{
    Password,
    certificate::Certificate,
    encryption::{Attempt, Failure, password_problem, try_each},
};

/// A key as a store holds it.
pub(crate) enum StoredKey {
    /// PKCS#8, PKCS#1 or SEC1.
    Plain(Vec<u8>),
    /// Encrypted PKCS#8.
    Pkcs8(Vec<u8>),
    /// PKCS#1 or SEC1 with the header `Proc-Type: 4,ENCRYPTED`.
    Legacy { cipher: String, iv: Vec<u8>, data: Vec<u8> },
}

/// A decrypted key.
pub(crate) struct PrivateKey {
    der: Vec<u8>,
    /// Whether a password was needed to read it.
    pub is_protected: bool,
}

impl StoredKey {
    pub fn open(&self, attempts: &mut [Attempt<'_>], passwords: &[Password]) -> Result<PrivateKey, String> {
        const CONVERT: &str = "convert it with `openssl pkcs8 -topk8 -v2 aes256 -provider legacy -provider default -in \
                               FILE -out key.pem`, or a PKCS12 file with `openssl pkcs12 -legacy -in FILE \
                               -out store.pem`";
        let opened = try_each(attempts, |attempt| {
            let der = match self {
                Self::Plain(der) => return Ok(PrivateKey { der: der.clone(), is_protected: false }),
                Self::Legacy { cipher, iv, data } => attempt.decrypt_legacy(cipher, iv, data)?,
                Self::Pkcs8(der) => {
                    let EncryptedPrivateKeyInfo { encryption_algorithm: scheme, encrypted_data } =
                        Decode::from_der(der)?;
                    attempt.decrypt(scheme.oid, scheme.parameters.as_ref(), encrypted_data.as_bytes())?
                }
            };
            Ok(PrivateKey { der, is_protected: attempt.has_password() })
        });
        opened.map_err(|failure| match failure {
            Failure::WrongPassword => password_problem("the private key", passwords.last(), passwords),
            Failure::Unsupported => format!("the private key is encrypted with an unsupported algorithm; {CONVERT}"),
            Failure::TooCostly => format!("decrypting the key takes over 3,000,000 iterations or 64 MiB; {CONVERT}"),
            Failure::Damaged => {
                "the encrypted private key is damaged; check it with `openssl pkcs8 -in FILE -out /dev/null`".to_owned()
            }
        })
    }
}

impl PrivateKey {
    /// Returns `None` if the key is damaged or of an unsupported kind, or lacks its public half.
    pub fn load(&self, provider: &CryptoProvider) -> Option<Arc<dyn SigningKey>> {
        provider.key_provider.load_private_key(PrivateKeyDer::try_from(self.der.clone()).ok()?).ok()
    }

    /// Loads an elliptic-curve key that lacks its public half, as Java writes it, with that of a certificate. The
    /// provider verifies that the two halves belong together.
    pub fn load_with(&self, certificate: &Certificate<'_>, provider: &CryptoProvider) -> Option<Arc<dyn SigningKey>> {
        let point = &certificate.x509.public_key().subject_public_key.data;
        let mut scalar = vec![0; (point.len() / 2).checked_sub(self.scalar()?.len())?];
        scalar.extend(self.scalar()?);
        let public = BitStringRef::from_bytes(point).ok()?.to_der().ok()?;
        let fields = vec![
            AnyRef::new(Tag::Integer, &[1]).ok()?,
            AnyRef::from(OctetStringRef::new(&scalar).ok()?),
            AnyRef::new(TagNumber::N1.context_specific(true), &public).ok()?,
        ];
        provider.key_provider.load_private_key(PrivateKeyDer::Sec1(fields.to_der().ok()?.into())).ok()
    }

    /// Returns the private number of an elliptic-curve key (RFC 5915), which PKCS#8 wraps.
    pub fn scalar(&self) -> Option<&[u8]> {
        let mut fields = Vec::<AnyRef<'_>>::from_der(&self.der).ok()?;
        if fields.get(1)?.tag() == Tag::Sequence {
            fields = Vec::from_der(fields.get(2)?.value()).ok()?;
        }
        fields.get(1).filter(|field| field.tag() == Tag::OctetString).map(|field| field.value())
    }
}
