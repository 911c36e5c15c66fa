//! The combination of TLS and a login that `security.protocol` selects.

use std::sync::Arc;

use super::{Login, Properties, SettingError, tls::Tls};

const PROTOCOL: &str = "security.protocol";

/// The way a client protects its connections. The default is plain text without a login. Clones are cheap.
///
/// Apply it with [`ClientConfig::with_security`](crate::ClientConfig::with_security).
#[derive(Debug, Clone, Default)]
pub struct Security {
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) login: Option<Login>,
}

impl Security {
    /// Reads `security.protocol`, `ssl.*` and `sasl.*` under the names of the Java client or of librdkafka, and loads
    /// the PEM, DER, PKCS12 or JKS files that they name. Other keys are ignored.
    ///
    /// # Errors
    /// A setting is invalid or missing, or its file cannot be used.
    pub fn from_properties(
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, SettingError> {
        Self::read(&Properties::new(pairs))
    }

    /// Reads only the TLS settings, for a program that supplies the [`Login`] itself.
    ///
    /// # Errors
    /// The same as [`Self::from_properties`].
    pub fn tls_from_properties(
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, SettingError> {
        Self::read_tls(&Properties::new(pairs))
    }

    /// Returns TLS without a login, for [`Self::open`].
    ///
    /// # Errors
    /// A store cannot be used.
    pub fn of_tls(options: super::TlsOptions) -> Result<Self, SettingError> {
        Ok(Self { tls: Some(Arc::new(Tls::of(options)?)), login: None })
    }

    /// Returns whether connections are encrypted.
    pub fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns whether the client presents a certificate of its own.
    pub fn has_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.has_certificate())
    }

    /// Returns the SASL login, if there is one.
    pub fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }

    pub(crate) fn read(properties: &Properties) -> Result<Self, SettingError> {
        let login = protocol(properties)?.starts_with("SASL").then(|| Login::read(properties)).transpose()?;
        Ok(Self { login, ..Self::read_tls(properties)? })
    }

    fn read_tls(properties: &Properties) -> Result<Self, SettingError> {
        let tls = protocol(properties)?.ends_with("SSL").then(|| Tls::read(properties)).transpose()?;
        Ok(Self { tls: tls.map(Arc::new), login: None })
    }
}

fn protocol(properties: &Properties) -> Result<&'static str, SettingError> {
    let name = properties.get(PROTOCOL).unwrap_or("PLAINTEXT");
    ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
        .into_iter()
        .find(|known| known.eq_ignore_ascii_case(name))
        .ok_or_else(|| SettingError::new(PROTOCOL, "the value must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))
}
