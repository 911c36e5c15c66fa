//! Reads the settings and the variables that all clouds have in some form.

use hyper::Uri;
use tidemark_web::{Authorities, is_loopback};

use super::connector::Connector;
use crate::{StoreConfig, StoreError};

/// The name of a source of keys in messages.
pub(super) const METADATA_SERVICE: &str = "the machine's metadata service";

/// Returns the value of an environment variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) struct Settings<'a> {
    pub config: &'a StoreConfig,
    pub variables: Variables<'a>,
}

/// A value that was read from a file often ends with a line break, and may begin with a byte order mark.
pub(super) fn given(value: Option<&str>) -> Option<String> {
    Some(value?.trim_start_matches('\u{feff}').trim().to_owned()).filter(|value| !value.is_empty())
}

pub(super) fn is_plain(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// The error leaves the value out, because it may hold a login.
pub(super) fn parse_url(what: &str, text: &str) -> Result<Uri, StoreError> {
    let is_valid = reqwest::Url::parse(text).is_ok() && !text.contains(['@', '?', '#']);
    let url = text.parse().ok().filter(|url: &Uri| is_valid && matches!(url.scheme_str(), Some("http" | "https")));
    url.ok_or_else(|| {
        StoreError::refused(format!("{what} must be a URL such as https://HOST:PORT, without a login or a query"))
    })
}

/// Accepts a URL to which a token may be sent.
pub(super) fn require_https(what: &str, text: &str) -> Result<(), StoreError> {
    let url = parse_url(what, text)?;
    if url.scheme_str() == Some("http") && !is_loopback(&url) {
        return Err(StoreError::refused(format!("{what} must use HTTPS, because it receives the token")));
    }
    Ok(())
}

pub(super) fn no_keys(remedy: &str) -> StoreError {
    StoreError::refused(format!(
        "there are no keys; {remedy}, or choose the machine's own role with --store-credentials instance (in a broker, tidemark.remote.credentials=instance)"
    ))
}

pub(super) fn invalid(error: impl std::fmt::Display) -> StoreError {
    StoreError::refused(error.to_string())
}

impl Settings<'_> {
    pub fn variable(&self, name: &str) -> Option<String> {
        given((self.variables)(name).as_deref())
    }

    pub fn is_set_to(&self, name: &str, value: &str) -> bool {
        self.variable(name).is_some_and(|own| own.eq_ignore_ascii_case(value))
    }

    pub fn required(&self, name: &str) -> Result<String, StoreError> {
        self.variable(name)
            .ok_or_else(|| StoreError::refused(format!("the variables of an identity are incomplete; set {name}")))
    }

    pub fn value(&self, setting: Option<&str>, variables: &[&str]) -> Option<String> {
        given(setting).or_else(|| variables.iter().find_map(|name| self.variable(name)))
    }

    pub fn url(&self, variable: &str) -> Result<Option<String>, StoreError> {
        let Some(text) = self.variable(variable) else { return Ok(None) };
        Ok(Some(parse_url(variable, &text)?.to_string()))
    }

    /// `variables` may name a file of CAs.
    pub fn connector(&self, variables: &[&str]) -> Result<Connector, StoreError> {
        let ca_file = self.value(self.config.ca_file.as_deref(), variables);
        Ok(Connector(Authorities::new("the store's CA file", ca_file.as_deref()).map_err(invalid)?))
    }

    pub fn has_key(&self) -> bool {
        let StoreConfig { access_key_id, secret_access_key, key_file, .. } = self.config;
        [access_key_id, secret_access_key, key_file].iter().any(|value| given(value.as_deref()).is_some())
    }

    /// Returns the source of keys that the user has chosen from these, or `None` for `auto`.
    pub fn chosen_source(&self, sources: &[&str]) -> Result<Option<String>, StoreError> {
        match given(self.config.credentials.as_deref()).filter(|source| source != "auto") {
            Some(source) if !sources.contains(&source.as_str()) => {
                Err(invalid(format!("the setting for credentials must be `auto` or `{}`", sources.join("` or `"))))
            }
            Some(source) if self.has_key() => {
                Err(invalid(format!("the settings have both a key and credentials={source}; remove one")))
            }
            source => Ok(source),
        }
    }

    /// Refuses the settings of other clouds, so that nobody relies on an encryption or a key that is not used.
    pub fn check_scheme(&self, scheme: &str) -> Result<(), StoreError> {
        let config = self.config;
        let settings: [(_, _, &[&str]); 8] = [
            ("the addressing", &config.addressing, &["s3"]),
            ("SSE", &config.sse, &["s3"]),
            ("a KMS key", &config.sse_kms_key_id, &["s3"]),
            ("the checksum", &config.checksum, &["s3"]),
            ("a key's id", &config.access_key_id, &["s3"]),
            ("a secret key", &config.secret_access_key, &["s3", "az"]),
            ("an account", &config.account, &["az"]),
            ("a key file", &config.key_file, &["gs"]),
        ];
        for (what, value, schemes) in settings {
            if given(value.as_deref()).is_some() && !schemes.contains(&scheme) {
                return Err(invalid(format!("the setting for {what} does not apply to {scheme}://; remove it")));
            }
        }
        Ok(())
    }
}
