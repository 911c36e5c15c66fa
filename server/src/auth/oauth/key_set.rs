//! A JSON Web Key Set (RFC 7517), and signature verification with its keys.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::Value;
use tidemark_tls::TokenKey;

/// Limits the work for a token without a key id, which is checked against every key.
const KEYS_MAX: usize = 100;
/// The first byte of an uncompressed elliptic curve point.
const UNCOMPRESSED: u8 = 4;

/// The public keys of an identity provider.
#[derive(Debug, Clone, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, Clone)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the provider uses with this key, if it names one.
    algorithm: Option<String>,
    public: TokenKey,
}

impl KeySet {
    /// Parses a key set. Keys of other types and keys for encryption are skipped.
    ///
    /// # Errors
    /// The document is not a key set, or it has no usable key.
    pub fn parse(document: &[u8]) -> Result<Self, String> {
        let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
        let json: Value = serde_json::from_slice(document).map_err(|error| format!("it is not JSON ({error})"))?;
        let keys: Vec<Key> = json["keys"].as_array().into_iter().flatten().filter_map(Key::parse).collect();
        match keys.len() {
            0 => Err("its `keys` array has no RSA, P-256, P-384 or Ed25519 signing key".to_owned()),
            1..=KEYS_MAX => Ok(Self(keys)),
            count => Err(format!("it has {count} keys, and the limit is {KEYS_MAX}")),
        }
    }

    /// Returns whether the set has a key for a token with this key id.
    pub fn contains(&self, key_id: Option<&str>) -> bool {
        self.candidates(key_id).next().is_some()
    }

    pub(super) fn verifies(&self, key_id: Option<&str>, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        self.candidates(key_id).any(|key| key.verifies(algorithm, message, signature))
    }

    fn candidates(&self, key_id: Option<&str>) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(move |key| key_id.is_none() || key.id.as_deref() == key_id)
    }
}

impl Key {
    fn parse(json: &Value) -> Option<Self> {
        if json["use"].as_str().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let bytes = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(json[name].as_str()?.trim_end_matches('=')).ok();
        let public = match (json["kty"].as_str()?, json["crv"].as_str()) {
            ("RSA", _) => TokenKey::rsa(&bytes("n")?, &bytes("e")?),
            ("EC", Some(curve @ ("P-256" | "P-384"))) => {
                TokenKey::on_curve(curve, [vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat())?
            }
            ("OKP", Some(curve @ "Ed25519")) => TokenKey::on_curve(curve, bytes("x")?)?,
            _ => return None,
        };
        let text = |name: &str| json[name].as_str().map(str::to_owned);
        Some(Self { id: text("kid"), algorithm: text("alg"), public })
    }

    fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        self.algorithm.as_ref().is_none_or(|only| only == algorithm)
            && self.public.verifies(algorithm, message, signature)
    }
}
