//! A JSON Web Token (RFC 7519) and the checks of its claims.

use tidemark_tls::Jwt;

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
pub struct Token<'a>(Jwt<'a>);

impl<'a> Token<'a> {
    /// Splits a token into its parts .
    ///
    /// # Errors
    /// The token is malformed or has no signature.
    pub fn parse(text: &'a str) -> Result<Self, LoginError> {
        let token = Self(Jwt::parse(text, TOKEN_BYTES_MAX).ok_or(MALFORMED)?);
        require(!token.0.signature.is_empty(), "is not signed")?;
        require(token.0.header.get("crit").is_none(), "requires an unsupported extension")?;
        require(token.key_id().is_none_or(|id| id.len() <= KEY_ID_BYTES_MAX), "has a key id that is too long")?;
        Ok(token)
    }

    /// Returns the id of the signing key, if the header names one.
    pub fn key_id(&self) -> Option<&str> {
        self.0.header["kid"].as_str()
    }

    /// Verifies the signature and then the claims.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&self, keys: &KeySet, rules: &ClaimRules, now_ms: i64) -> Result<Login, LoginError> {
        let algorithm = self.0.header["alg"].as_str().ok_or(MALFORMED)?;
        require(keys.contains(self.key_id()), "is signed with an unknown key")?;
        let is_authentic = keys.verifies(self.key_id(), algorithm, self.0.signed, &self.0.signature);
        require(is_authentic, "has an invalid signature or an unsupported algorithm")?;
        rules.check(&self.0, now_ms)
    }
}

impl ClaimRules {
    fn check(&self, token: &Jwt<'_>, now_ms: i64) -> Result<Login, LoginError> {
        let (claims, time_ms) = (&token.claims, |name| token.time_ms(name));
        let has_passed = |name| time_ms(name).is_some_and(|ms| ms <= now_ms.saturating_add(self.clock_skew_ms));
        let expires_ms = time_ms("exp").ok_or(LoginError::Token("has no `exp` claim"))?;
        // A token that is valid only thanks to the tolerance gets a session until the tolerance ends.
        let expires_ms = if expires_ms > now_ms { expires_ms } else { expires_ms.saturating_add(self.clock_skew_ms) };
        require(expires_ms > now_ms, "has expired")?;
        require(has_passed("iat"), "has no `iat` claim in the past")?;
        require(claims.get("nbf").is_none() || has_passed("nbf"), "is not valid yet")?;
        require(self.audiences.iter().any(|audience| token.is_for(audience)), "is for another audience")?;
        require(self.issuer.as_ref().is_none_or(|issuer| claims["iss"] == *issuer), "is from another issuer")?;
        let user = claims[&self.subject_claim].as_str().ok_or(LoginError::Token("has no claim with the user name"))?;
        Login::new(user, Some(expires_ms))
    }
}

fn require(condition: bool, problem: &'static str) -> Result<(), LoginError> {
    if condition { Ok(()) } else { Err(LoginError::Token(problem)) }
}
