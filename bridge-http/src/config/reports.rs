//! The secrets that open topics for GET, and the login with which such requests run.

use std::fmt;

use axum::http::HeaderValue;
use base64::{Engine, engine::general_purpose::STANDARD};
use ring::digest::{SHA256, digest};
use subtle::{Choice, ConstantTimeEq};

use crate::http::path;

/// A shorter secret could be guessed, because wrong ones are not delayed.
const SECRET_BYTES_MIN: usize = 16;

/// Who may write with GET. The default lets nobody. `Debug` shows neither the secrets nor the password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ReportAccess {
    /// The digest of each `TOPIC:SECRET`, so that the time of a comparison reveals neither content nor length.
    digests: Vec<Vec<u8>>,
    pub(crate) authorization: Option<HeaderValue>,
}

impl ReportAccess {
    /// Reads a comma-separated list of `TOPIC:SECRET`. A topic may have several secrets.
    ///
    /// # Errors
    /// An entry is invalid. The message names it by its place, and never shows its text.
    pub fn new(secrets: &str) -> Result<Self, String> {
        let entries = secrets.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let read = |(number, entry): (usize, &str)| {
            let parts = entry.split_once(':').map(|(topic, secret)| (topic.trim(), secret.trim()));
            let (topic, secret) = parts
                .filter(|(topic, _)| path::topic(topic).is_ok())
                .ok_or_else(|| format!("entry {number} is not TOPIC:SECRET"))?;
            let is_safe = secret.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte));
            if secret.len() < SECRET_BYTES_MIN || !is_safe {
                return Err(format!(
                    "the secret of entry {number} must have at least {SECRET_BYTES_MIN} letters, digits, hyphens, \
                     underscores, dots or tildes; `openssl rand -hex 16` makes one"
                ));
            }
            Ok(digest_of(topic, secret))
        };
        Ok(Self { digests: (1..).zip(entries).map(read).collect::<Result<_, _>>()?, authorization: None })
    }

    /// Lets a request with a right secret log in as this user, as if it had sent the password with HTTP Basic.
    #[must_use]
    pub fn with_login(self, user: &str, password: &str) -> Self {
        let mut authorization =
            HeaderValue::try_from(format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))).ok();
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        Self { authorization, ..self }
    }

    /// Whether any topic has a secret.
    pub fn is_enabled(&self) -> bool {
        !self.digests.is_empty()
    }

    pub(crate) fn allows(&self, topic: &str, secret: &str) -> bool {
        let sent = digest_of(topic, secret);
        self.digests.iter().fold(Choice::from(0), |found, known| found | known.ct_eq(&sent)).into()
    }
}

/// No valid topic and no valid secret has a colon, so a pair that matches has it in the same place.
fn digest_of(topic: &str, secret: &str) -> Vec<u8> {
    digest(&SHA256, format!("{topic}:{secret}").as_bytes()).as_ref().to_vec()
}

impl fmt::Debug for ReportAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReportAccess").field("secrets", &self.digests.len()).finish_non_exhaustive()
    }
}
