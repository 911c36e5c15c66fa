//! Takes a JSON Web Token (RFC 7519) apart. Its callers decide what to believe.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::Value;

/// A token that has not been verified. It is a secret, so it does not implement `Debug`.
pub struct Jwt<'a> {
    /// The header.
    pub header: Value,
    /// The claims.
    pub claims: Value,
    /// The bytes that the signature covers.
    pub signed: &'a [u8],
    /// The signature, which is empty in an unsigned token.
    pub signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    /// Returns `None` if the token is malformed or longer than `bytes_max`.
    pub fn parse(text: &'a str, bytes_max: usize) -> Option<Self> {
        let decode = |part| BASE64_URL_SAFE_NO_PAD.decode(part).ok();
        let json = |part| serde_json::from_slice(&decode(part)?).ok();
        let (signed, signature) = text.rsplit_once('.').filter(|_| text.len() <= bytes_max)?;
        let (header, claims) = signed.split_once('.')?;
        Some(Self {
            header: json(header)?,
            claims: json(claims)?,
            signed: signed.as_bytes(),
            signature: decode(signature)?,
        })
    }

    /// Returns a claim such as `exp` in milliseconds since 1970.
    pub fn time_ms(&self, claim: &str) -> Option<i64> {
        self.claims[claim].as_f64().map(|seconds| (seconds * 1000.0) as i64)
    }

    /// Whether the token names an audience, alone or in a list.
    pub fn is_for(&self, audience: &str) -> bool {
        let named = &self.claims["aud"];
        named == audience || named.as_array().is_some_and(|all| all.iter().any(|one| one == audience))
    }
}
