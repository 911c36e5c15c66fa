//! A JSON Web Key Set (RFC 7517), and signature verification with its keys.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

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
    public: PublicKey,
}

#[derive(Debug, Clone)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// A point on a curve, with the name of the one algorithm that fits the curve.
    Curve(&'static str, UnparsedPublicKey<Vec<u8>>),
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
        // Some providers add a sign byte to integers, which ring rejects.
        let integer = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let point = || Some([vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat());
        let curve = |name, algorithm: &'static dyn VerificationAlgorithm, point| {
            PublicKey::Curve(name, UnparsedPublicKey::new(algorithm, point))
        };
        let public = match (json["kty"].as_str()?, json["crv"].as_str()) {
            ("RSA", _) => PublicKey::Rsa(RsaPublicKeyComponents { n: integer("n")?, e: integer("e")? }),
            ("EC", Some("P-256")) => curve("ES256", &signature::ECDSA_P256_SHA256_FIXED, point()?),
            ("EC", Some("P-384")) => curve("ES384", &signature::ECDSA_P384_SHA384_FIXED, point()?),
            ("OKP", Some("Ed25519")) => curve("EdDSA", &signature::ED25519, bytes("x")?),
            _ => return None,
        };
        let text = |name: &str| json[name].as_str().map(str::to_owned);
        Some(Self { id: text("kid"), algorithm: text("alg"), public })
    }

    /// The token's header can only choose among the algorithms that fit the key, so `none` and HMAC never verify.
    fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        if self.algorithm.as_ref().is_some_and(|only| only != algorithm) {
            return false;
        }
        match &self.public {
            PublicKey::Curve(name, key) => *name == algorithm && key.verify(message, signature).is_ok(),
            PublicKey::Rsa(key) => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                key.verify(parameters, message, signature).is_ok()
            }
        }
    }
}
