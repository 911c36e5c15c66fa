//! Recognizes the format of a store by its content. `ssl.keystore.type` and the file name cannot be trusted for that,
//! because keytool writes PKCS12 into files that end in `.jks`.

use der::{AnyRef, Decode, Reader, SliceReader, Tag, Tagged};
use rustls::pki_types::CertificateDer;

use crate::{Content, StoreError, certificate::Certificate, jks, pem, pkcs12, private_key::StoredKey};

pub(crate) const PKCS7: &str = "the content is a PKCS#7 bundle; convert it with `openssl pkcs7 -print_certs -in FILE \
                                -out certificates.pem`, and add `-inform DER` for a binary file";

/// What a store holds. Keys stay encrypted until they are needed.
#[derive(Default)]
pub(crate) struct Entries {
    pub certificates: Vec<CertificateDer<'static>>,
    /// The CAs that a PKCS12 or JKS file has only as the chain of a key. Java does not trust them.
    pub chain_only: Vec<CertificateDer<'static>>,
    pub keys: Vec<StoredKey>,
    pub revocation_lists: Vec<Vec<u8>>,
    /// Describes what the store holds instead, for the error if a key or a certificate is missing.
    pub other: Option<&'static str>,
}

impl Content {
    /// Returns all certificates of the store, in their order.
    ///
    /// # Errors
    /// The content is damaged, has an unsupported format, or needs another password.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, StoreError> {
        self.entries().map(|entries| [entries.certificates, entries.chain_only].concat())
    }

    pub(crate) fn entries(&self) -> Result<Entries, StoreError> {
        let entries = match self.bytes[..] {
            [] => Err("the file is empty".to_owned()),
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
                jks::read(&self.bytes, &self.store.passwords)
            }
            // A DER sequence begins with the character `0`, but text does not continue with these bytes.
            [0x30, 0x80..=0x84, ..] | [0x30, _, 0x02 | 0x30, ..] if !self.is_text() => self.binary(),
            _ => pem::read(&self.bytes),
        };
        entries.map_err(|problem| self.store.error(problem))
    }

    fn is_text(&self) -> bool {
        self.bytes.iter().take(8).all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
    }

    fn binary(&self) -> Result<Entries, String> {
        const DAMAGED: &str = "the file is incomplete or damaged, or it is not a key, a certificate or a PKCS12 store";
        let mut entries = Entries::default();
        let mut reader = SliceReader::new(&self.bytes).map_err(|_| DAMAGED)?;
        while !reader.is_finished() {
            let Ok(value) = reader.tlv_bytes() else {
                let is_ber = self.bytes.starts_with(&[0x30, 0x80, 0x02, 0x01, 0x03]);
                return Err(if is_ber { pkcs12::UNSUPPORTED } else { DAMAGED }.to_owned());
            };
            let fields = Vec::<AnyRef<'_>>::from_der(value).map_err(|_| DAMAGED)?;
            match (&fields.iter().map(Tagged::tag).collect::<Vec<_>>()[..], fields.first()) {
                ([Tag::Integer, ..], Some(version)) if version.value() == [3] => {
                    return pkcs12::read(value, &self.store.passwords);
                }
                ([Tag::Integer, ..], _) => entries.keys.push(StoredKey::Plain(value.to_vec())),
                ([Tag::Sequence, Tag::OctetString], _) => entries.keys.push(StoredKey::Pkcs8(value.to_vec())),
                ([Tag::ObjectIdentifier, ..], _) => return Err(PKCS7.to_owned()),
                _ if Certificate::parse(value).is_some() => entries.certificates.push(value.to_vec().into()),
                _ if x509_parser::parse_x509_crl(value).is_ok() => entries.revocation_lists.push(value.to_vec()),
                _ => return Err(DAMAGED.to_owned()),
            }
        }
        Ok(entries)
    }
}

impl Entries {
    /// Completes the error for a missing key or certificate.
    pub fn lack(&self, what: &str, advice: &str) -> String {
        format!("there is no {what}; {}", self.other.unwrap_or(advice))
    }
}
