//! The grammar of SCRAM messages: `name=value` attributes in a fixed order, separated by commas.

use std::str::Split;

use base64::{Engine, prelude::BASE64_STANDARD};

use super::ScramError;

/// Real messages have less than 400 bytes.
const MESSAGE_BYTES_MAX: usize = 8192;

/// The attributes that RFC 5802 defines. An extension must not reuse their names.
const RESERVED: &str = "acemniprsv";

/// Checks that a message is text of a reasonable length.
pub(super) fn text(message: &[u8]) -> Result<&str, ScramError> {
    if message.len() > MESSAGE_BYTES_MAX || message.contains(&0) {
        return Err(ScramError::Malformed);
    }
    str::from_utf8(message).map_err(|_| ScramError::Malformed)
}

/// The attributes of a message that have not been read yet.
pub(super) struct Attributes<'a>(Split<'a, char>);

impl<'a> Attributes<'a> {
    pub fn new(text: &'a str) -> Self {
        Self(text.split(','))
    }

    /// Reads the next attribute, which must have this name and a value.
    pub fn value(&mut self, name: char) -> Result<&'a str, ScramError> {
        let value = self.0.next().and_then(|attribute| attribute.strip_prefix(name)?.strip_prefix('='));
        value.filter(|value| !value.is_empty()).ok_or(ScramError::Attribute(name))
    }

    pub fn base64(&mut self, name: char) -> Result<Vec<u8>, ScramError> {
        BASE64_STANDARD.decode(self.value(name)?).map_err(|_| ScramError::Attribute(name))
    }

    pub fn nonce(&mut self) -> Result<&'a str, ScramError> {
        let nonce = self.value('r')?;
        nonce.bytes().all(|byte| byte.is_ascii_graphic()).then_some(nonce).ok_or(ScramError::Attribute('r'))
    }

    /// Reads a user name and reverses [`escape_user`].
    pub fn user(&mut self, name: char) -> Result<String, ScramError> {
        let escaped = self.value(name)?;
        let user = escaped.replace("=2C", ",").replace("=3D", "=");
        (escape_user(&user) == escaped).then_some(user).ok_or(ScramError::Attribute(name))
    }

    /// Checks that only optional extensions remain.
    pub fn finish(self) -> Result<(), ScramError> {
        for extension in self.0 {
            let (name, value) = extension.split_once('=').ok_or(ScramError::Malformed)?;
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
                return Err(ScramError::Malformed);
            }
            if let Some(repeated) = RESERVED.chars().find(|reserved| name.chars().eq([*reserved])) {
                return Err(ScramError::Attribute(repeated));
            }
            if name == "tokenauth" && value.eq_ignore_ascii_case("true") {
                return Err(ScramError::Unsupported("delegation tokens"));
            }
        }
        Ok(())
    }
}

pub(super) fn escape_user(user: &str) -> String {
    user.replace('=', "=3D").replace(',', "=2C")
}

pub(super) fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Turns random bytes into a nonce. It is hexadecimal because some clients split attributes at every `=`.
pub(super) fn nonce(random: &[u8]) -> String {
    random.iter().map(|byte| format!("{byte:02x}")).collect()
}
