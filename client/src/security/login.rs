//! The credentials for a SASL login, and the `sasl.*` settings that provide them.

use std::sync::Arc;

use tidemark_properties::jaas::{self, LoginModule};

use super::{Properties, SettingError, token::TokenSource};
use crate::wire::{Secret, scram::Mechanism};

const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";

/// A SASL mechanism with its credentials. `Debug` hides passwords and tokens. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Login(Arc<Credentials>);

#[derive(Debug)]
pub(crate) enum Credentials {
    Plain { user: String, password: Secret },
    Scram { mechanism: Mechanism, user: String, password: Secret },
    Bearer { source: TokenSource, extensions: Vec<(String, String)> },
}

impl Login {
    /// Logs in with SCRAM, which never sends the password itself.
    pub fn scram(mechanism: Mechanism, user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Arc::new(Credentials::Scram { mechanism, user: user.into(), password: password.into().into() }))
    }

    /// Logs in with PLAIN. The password is sent as it is, so use TLS.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Arc::new(Credentials::Plain { user: user.into(), password: password.into().into() }))
    }

    /// Logs in with OAUTHBEARER and a fixed token. Requests fail once the token has expired.
    pub fn token(token: impl Into<String>) -> Self {
        Self(Arc::new(Credentials::Bearer { source: TokenSource::Fixed(token.into().into()), extensions: Vec::new() }))
    }

    /// Returns the name of the SASL mechanism.
    pub fn mechanism(&self) -> &'static str {
        match self.credentials() {
            Credentials::Plain { .. } => "PLAIN",
            Credentials::Scram { mechanism, .. } => mechanism.name(),
            Credentials::Bearer { .. } => "OAUTHBEARER",
        }
    }

    /// Returns the user, unless a token names it.
    #[doc(hidden)]
    pub fn user(&self) -> Option<&str> {
        match self.credentials() {
            Credentials::Plain { user, .. } | Credentials::Scram { user, .. } => Some(user),
            Credentials::Bearer { .. } => None,
        }
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.0
    }

    pub(super) fn read(properties: &Properties) -> Result<Self, SettingError> {
        let module =
            properties.get(JAAS).map(jaas::parse).transpose().map_err(|cause| SettingError::new(JAAS, cause))?;
        let (key, name) = properties.first(&[MECHANISM, "sasl.mechanisms"]).unwrap_or((MECHANISM, ""));
        if let Some(mechanism) = Mechanism::from_name(name) {
            account(properties, module.as_ref()).map(|(user, password)| Self::scram(mechanism, user, password))
        } else if name.eq_ignore_ascii_case("PLAIN") {
            account(properties, module.as_ref()).map(|(user, password)| Self::plain(user, password))
        } else if name.eq_ignore_ascii_case("OAUTHBEARER") {
            let options = module.map(|module| module.options).unwrap_or_default();
            let source = TokenSource::read(properties, &Properties::new(options.clone()))?;
            let extension =
                |(name, value): (String, String)| Some((name.strip_prefix("extension_")?.to_owned(), value));
            Ok(Self(Arc::new(Credentials::Bearer {
                source,
                extensions: options.into_iter().filter_map(extension).collect(),
            })))
        } else {
            let problem =
                "set it to SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER; GSSAPI (Kerberos) is not supported";
            Err(SettingError::new(key, problem))
        }
    }
}

/// Finds the user name and the password.
fn account<'a>(
    properties: &'a Properties,
    module: Option<&'a LoginModule>,
) -> Result<(&'a str, &'a str), SettingError> {
    let find = |name| module.and_then(|module| module.option(name)).or_else(|| properties.get(&format!("sasl.{name}")));
    find("username").zip(find("password")).ok_or_else(|| {
        SettingError::new(
            JAAS,
            "the user name or password is missing; write: org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"NAME\" password=\"PASSWORD\";",
        )
    })
}
