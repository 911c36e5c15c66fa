//! The SASL mechanisms, and the client messages of PLAIN and OAUTHBEARER. `tidemark_wire::scram` implements SCRAM.

use tidemark_wire::scram;

use super::LoginError;

/// The error for a client that asks to act as another user.
pub const OTHER_IDENTITY: LoginError = LoginError::Invalid("the authorization id differs from the user name");

/// A supported SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// SCRAM (RFC 5802).
    Scram(scram::Mechanism),
    /// A user name and a password (RFC 4616).
    Plain,
    /// A bearer token (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Self; 4] =
        [Self::Scram(scram::Mechanism::Sha256), Self::Scram(scram::Mechanism::Sha512), Self::Plain, Self::OAuthBearer];

    /// Returns the registered name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Scram(mechanism) => mechanism.name(),
            Self::Plain => "PLAIN",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

/// Parses `[authzid] NUL user NUL password` and returns the user and the password.
///
/// # Errors
/// The message is malformed, or the authorization id names another user.
pub fn parse_plain(message: &[u8]) -> Result<(&str, &str), LoginError> {
    match str::from_utf8(message).unwrap_or_default().splitn(4, '\0').collect::<Vec<_>>()[..] {
        [_, "", _] | [_, _, ""] => Err(LoginError::Credentials),
        [identity, user, password] if identity.is_empty() || identity == user => Ok((user, password)),
        [_, _, _] => Err(OTHER_IDENTITY),
        _ => Err(LoginError::Invalid("the PLAIN message is malformed")),
    }
}

/// Parses `n,[a=authzid],^Aauth=Bearer token^A[key=value^A]^A` and returns the authorization id and the token.
/// Extensions are ignored.
///
/// # Errors
/// The message is malformed.
pub fn parse_oauthbearer(message: &[u8]) -> Result<(Option<String>, &str), LoginError> {
    let parse = || {
        let (identity, pairs) = str::from_utf8(message).ok()?.strip_prefix("n,")?.split_once(",\x01")?;
        let identity = match identity {
            "" => None,
            _ => Some(identity.strip_prefix("a=")?.replace("=2C", ",").replace("=3D", "=")),
        };
        let mut values = pairs.strip_suffix("\x01\x01")?.split('\x01').filter_map(|pair| pair.strip_prefix("auth="));
        let (scheme, token) = values.next()?.split_once(' ')?;
        (scheme.eq_ignore_ascii_case("bearer") && values.next().is_none()).then(|| (identity, token.trim()))
    };
    parse().ok_or(LoginError::Invalid("the OAUTHBEARER message is malformed"))
}
