//! The login of a protocol whose clients send a user name and a password.

use std::net::IpAddr;

use tidemark_client::ClientError;

use crate::{ANONYMOUS, Actor, Credential, LoginFailure, Logins};

/// Why a client is not admitted.
#[derive(Debug, thiserror::Error)]
pub enum LoginRefusal {
    /// The credential is wrong.
    #[error("the user name, the password or the token is wrong")]
    Wrong,
    /// The client has sent no credential.
    #[error("the broker requires a login")]
    Required,
    /// The credential cannot be checked at the moment.
    #[error(transparent)]
    Unavailable(ClientError),
}

/// Reads the two fields, which may be empty. A token takes the place of the password.
pub fn credential(user: &str, password: &[u8]) -> Credential {
    let password = String::from_utf8_lossy(password).into_owned();
    // A JWT begins with `{` in Base64, and its signature alone has 86 characters.
    match password.starts_with('e') && password.len() > 100 && password.split('.').count() == 3 {
        true => Credential::Token(password),
        false if user.is_empty() && password.is_empty() => Credential::None,
        false => Credential::Password { user: user.to_owned(), password },
    }
}

/// Returns who the client is, and when its credential expires in milliseconds since 1970. A name alone is no credential.
///
/// # Errors
/// See [`LoginRefusal`].
pub async fn log_in(
    logins: &dyn Logins,
    user: &str,
    password: &[u8],
    address: IpAddr,
) -> Result<(Actor, Option<i64>), LoginRefusal> {
    let has_password = logins.checks_credentials() && !password.is_empty();
    match logins.log_in(if has_password { credential(user, password) } else { Credential::None }, address).await {
        Ok(Some(caller)) => Ok((Actor { principal: caller.identity.principal, address }, caller.identity.expires_ms)),
        Ok(None) => Ok((Actor { principal: ANONYMOUS.into(), address }, None)),
        Err(LoginFailure::Rejected) if has_password => Err(LoginRefusal::Wrong),
        Err(LoginFailure::Rejected) => Err(LoginRefusal::Required),
        Err(LoginFailure::Unavailable(error)) => Err(LoginRefusal::Unavailable(error)),
    }
}
