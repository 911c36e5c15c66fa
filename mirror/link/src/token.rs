//! The token of an invitation: one word that a shell needs no quotes for.

use tidemark_client::wire::{Secret, edge::is_label};
use tidemark_record::fields::{FieldReader, FieldWriter};

use crate::{
    error::{Result, refused},
    key::{digest, from_text, to_text},
    settings::{PACKAGE_BYTES_MAX, Settings},
};

/// The characters at the end that reveal a typing error.
const CHECK_LEN: usize = 6;
pub(crate) const SECRET_BYTES: usize = 16;
const PIN_BYTES: usize = 32;
/// A token with so many compressed bytes of settings can still be pasted into a terminal.
const SETTINGS_BYTES_MAX: usize = 2500;
const COMPRESSION_LEVEL: i32 = 9;

/// What an edge needs to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The name of the edge.
    pub name: String,
    /// The addresses of the core.
    pub addresses: Vec<String>,
    pub(crate) core_pin: String,
    pub(crate) secret: Secret,
    /// Whether the machine that it replaces was managed.
    pub(crate) is_managed: bool,
    /// What a managed site works with until its first connection.
    pub(crate) settings: Settings,
}

fn compressed(settings: &Settings) -> Vec<u8> {
    zstd::bulk::compress(&serde_json::to_vec(settings).unwrap_or_default(), COMPRESSION_LEVEL).unwrap_or_default()
}

fn decompressed(bytes: &[u8]) -> Option<Settings> {
    let reader = zstd::stream::read::Decoder::with_buffer(bytes).ok()?;
    serde_json::from_reader(std::io::BufReader::new(std::io::Read::take(reader, PACKAGE_BYTES_MAX as u64))).ok()
}

impl Token {
    /// The beginning of every token.
    pub const PREFIX: &str = "tmk1_";

    /// Leaves out what needs a secret. If the rest is too large, only that stays which cannot be made up for later.
    pub(crate) fn fitting(mut settings: Settings) -> Settings {
        settings.retain(|item, _| !item.starts_with("users.") && !item.starts_with("bridges."));
        if compressed(&settings).len() > SETTINGS_BYTES_MAX {
            settings.retain(|item, _| item == "mqtt" || item == "link");
        }
        settings
    }

    /// Whether it has settings for a site that runs with `--managed`, or makes its site a managed one.
    #[doc(hidden)]
    pub fn expects_managed_site(&self) -> bool {
        self.is_managed || !self.settings.is_empty()
    }

    /// Returns the text, which contains the secret.
    pub fn encode(&self) -> String {
        let mut fields = FieldWriter::default();
        fields.text(&self.name);
        fields.text(&self.addresses.join(","));
        let [pin, secret] = [&self.core_pin, self.secret.expose()].map(|text| from_text(text).unwrap_or_default());
        // Older releases ignore the bytes after the addresses.
        let more =
            self.expects_managed_site().then(|| [vec![u8::from(self.is_managed)], compressed(&self.settings)].concat());
        let body = to_text(&[pin, secret, fields.finish(), more.unwrap_or_default()].concat());
        format!("{}{body}{}", Self::PREFIX, &digest(body.as_bytes())[..CHECK_LEN])
    }

    /// Parses a token. White space, quotes and a byte-order mark do not count, because mail and editors add them.
    ///
    /// # Errors
    /// The text is not a whole token. The message does not repeat it.
    pub fn parse(text: &str) -> Result<Self> {
        let text = text.replace(|next: char| next.is_whitespace() || "\u{feff}\"'".contains(next), "");
        Self::read(&text).ok_or_else(|| {
            refused(format!(
                "the token is mistyped or incomplete; copy the whole line that `tidemark edge invite` printed, which begins with {}",
                Self::PREFIX
            ))
        })
    }

    fn read(text: &str) -> Option<Self> {
        let rest = text.strip_prefix(Self::PREFIX)?;
        let (body, check) = rest.split_at_checked(rest.len().checked_sub(CHECK_LEN)?)?;
        let bytes = from_text(body).filter(|_| digest(body.as_bytes()).starts_with(check))?;
        let mut fields = FieldReader::new(&bytes);
        let (core_pin, secret) = (to_text(fields.bytes(PIN_BYTES)?), to_text(fields.bytes(SECRET_BYTES)?).into());
        let name = fields.text().filter(|name| is_label(name))?;
        let addresses = fields.text()?.split(',').map(str::to_owned).collect();
        let (is_managed, settings) = match fields.rest().split_first() {
            Some((flags, settings)) => (flags & 1 == 1, decompressed(settings)?),
            None => Default::default(),
        };
        Some(Self { name, addresses, core_pin, secret, is_managed, settings })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_mail_and_shows_every_typing_error() {
        let addresses = vec!["core.example:7443".to_owned(), "[::1]:7443".to_owned()];
        let token = Token {
            is_managed: true,
            settings: Settings::from([("link".into(), Default::default())]),
            name: "plant-7".into(),
            addresses,
            core_pin: digest(b"key"),
            secret: to_text(&[7; SECRET_BYTES]).into(),
        };
        let text = token.encode();
        assert_eq!(Token::parse(&format!("\u{feff}\"{}\r\n  {}\"\n", &text[..40], &text[40..])), Ok(token));
        for place in 0..text.len() {
            assert!(Token::parse(&text[..place]).is_err());
            for wrong in ["A", "B", "é", ""].into_iter().filter(|wrong| **wrong != text[place..=place]) {
                assert!(Token::parse(&format!("{}{wrong}{}", &text[..place], &text[place + 1..])).is_err(), "{place}");
            }
        }
    }
}
