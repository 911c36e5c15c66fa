//! A JSON Web Token (RFC 7519) and the checks of its claims.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::Value;

use super::KeySet;
use crate::auth::{Login, LoginError};

const TOKEN_BYTES_MAX: usize = 64 * 1024;
const KEY_ID_BYTES_MAX: usize = 1000;
const MALFORMED: LoginError = LoginError::Token("is not a well-formed JSON Web Token");

/// The requirements for the claims of a token.
#[derive(Debug, Clone)]
pub struct ClaimRules {
    /// The token must name at least one of these audiences.
    pub audiences: Vec<String>,
    /// The required issuer, if any.
    pub issuer: Option<String>,
    /// The claim that holds the user name.
    pub subject_claim: String,
    /// The tolerated difference between the clocks of the broker and the identity provider.
    pub clock_skew_ms: i64,
}

/// A token that has not been verified yet. It is a secret, so it does not implement `Debug`.
pub struct Token<'a> {
    header: Value,
    payload: &'a str,
    signed_text: &'a str,
    signature: Vec<u8>,
}

impl<'a> Token<'a> {
    /// Splits a token into its parts and parses the header.
    ///
    /// # Errors
    /// The token is malformed or has no signature.
    pub fn parse(text: &'a str) -> Result<Self, LoginError> {
        let (signed_text, signature) =
            text.rsplit_once('.').filter(|_| text.len() <= TOKEN_BYTES_MAX).ok_or(MALFORMED)?;
        let (header, payload) = signed_text.split_once('.').ok_or(MALFORMED)?;
        let token = Self { header: decode_json(header)?, payload, signed_text, signature: decode(signature)? };
        require(!token.signature.is_empty(), "is not signed")?;
        require(token.header.get("crit").is_none(), "requires an unsupported extension")?;
        require(token.key_id().is_none_or(|id| id.len() <= KEY_ID_BYTES_MAX), "has a key id that is too long")?;
        Ok(token)
    }

    /// Returns the id of the signing key, if the header names one.
    pub fn key_id(&self) -> Option<&str> {
        self.header["kid"].as_str()
    }

    /// Verifies the signature and then the claims.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&self, keys: &KeySet, rules: &ClaimRules, now_ms: i64) -> Result<Login, LoginError> {
        let algorithm = self.header["alg"].as_str().ok_or(MALFORMED)?;
        require(keys.contains(self.key_id()), "is signed with an unknown key")?;
        let is_authentic = keys.verifies(self.key_id(), algorithm, self.signed_text.as_bytes(), &self.signature);
        require(is_authentic, "has an invalid signature or an unsupported algorithm")?;
        rules.check(&decode_json(self.payload)?, now_ms)
    }
}

impl ClaimRules {
    fn check(&self, claims: &Value, now_ms: i64) -> Result<Login, LoginError> {
        let time_ms = |name: &str| claims[name].as_f64().map(|seconds| (seconds * 1000.0) as i64);
        let has_passed = |name| time_ms(name).is_some_and(|ms| ms <= now_ms.saturating_add(self.clock_skew_ms));
        let expires_ms = time_ms("exp").ok_or(LoginError::Token("has no `exp` claim"))?;
        // A token that is valid only thanks to the tolerance gets a session until the tolerance ends.
        let expires_ms = if expires_ms > now_ms { expires_ms } else { expires_ms.saturating_add(self.clock_skew_ms) };
        require(expires_ms > now_ms, "has expired")?;
        require(has_passed("iat"), "has no `iat` claim in the past")?;
        require(claims.get("nbf").is_none() || has_passed("nbf"), "is not valid yet")?;
        let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_expected = |audience: &Value| self.audiences.iter().any(|expected| audience == expected);
        require(audiences.iter().any(is_expected), "is for another audience")?;
        require(self.issuer.as_ref().is_none_or(|issuer| claims["iss"] == *issuer), "is from another issuer")?;
        let user = claims[&self.subject_claim].as_str().ok_or(LoginError::Token("has no claim with the user name"))?;
        Login::new(user, Some(expires_ms))
    }
}

fn require(condition: bool, problem: &'static str) -> Result<(), LoginError> {
    if condition { Ok(()) } else { Err(LoginError::Token(problem)) }
}

fn decode(part: &str) -> Result<Vec<u8>, LoginError> {
    BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED)
}

fn decode_json(part: &str) -> Result<Value, LoginError> {
    serde_json::from_slice(&decode(part)?).map_err(|_| MALFORMED)
}
