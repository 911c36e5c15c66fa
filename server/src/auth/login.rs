//! The result of authenticating a client by any method.

use tidemark_wire::scram::ScramError;

use super::Principal;

/// The longest user name that a password, token or certificate may yield.
const USER_NAME_BYTES_MAX: usize = 4096;

/// A successful authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// The authenticated client.
    pub principal: Principal,
    /// The time at which its token or certificate expires, in milliseconds since the epoch.
    pub expires_ms: Option<i64>,
}

impl Login {
    /// Returns the login of a user whose credential has been verified.
    ///
    /// # Errors
    /// The name is empty or too long.
    pub fn new(user: &str, expires_ms: Option<i64>) -> Result<Self, LoginError> {
        match user.len() {
            1..=USER_NAME_BYTES_MAX => Ok(Self { principal: Principal::user(user), expires_ms }),
            _ => Err(LoginError::Invalid("the user name is empty or longer than 4096 bytes")),
        }
    }
}

/// The reason for a failed authentication. It contains no secret and does not reveal whether a user exists.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The user does not exist, or the password is wrong.
    #[error("invalid user name or password")]
    Credentials,
    /// A SCRAM message is invalid.
    #[error("{0}")]
    Scram(ScramError),
    /// The bearer token is not acceptable.
    #[error("the token {0}")]
    Token(&'static str),
    /// A message or a name breaks the rules of the mechanism.
    #[error("{0}")]
    Invalid(&'static str),
}

impl LoginError {
    /// The token may be right, but the broker lacks the keys to tell.
    pub const KEYS_UNAVAILABLE: Self = Self::Token(tidemark_wire::KEYS_UNAVAILABLE);
}

impl From<ScramError> for LoginError {
    fn from(error: ScramError) -> Self {
        match error {
            ScramError::Proof => Self::Credentials,
            error => Self::Scram(error),
        }
    }
}
