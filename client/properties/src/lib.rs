//! Reads files such as `server.properties`, `client.properties` and `mm2.properties` by the rules of
//! `java.util.Properties`, as Kafka does.
//!
//! `text` decodes the bytes, `lines` joins continuation lines, and `escapes` resolves backslashes. `placeholders` fills
//! in values from the environment and from other files. `paths` keeps misplaced secrets out of messages. Callers
//! interpret the keys.

mod escapes;
pub mod jaas;
mod lines;
mod paths;
pub mod placeholders;
mod text;

use escapes::Characters;
use lines::LogicalLines;
pub use paths::{has_pem, is_path, shown_path};
pub use text::decode;

/// One setting of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Property {
    /// The key, without escapes.
    pub key: String,
    /// The value, with escapes resolved and trimmed as in Kafka.
    pub value: String,
    /// The line number of the key, from 1.
    pub line: usize,
}

/// A file that cannot be read as settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct ParseError {
    /// The line where the setting begins, from 1.
    pub line: usize,
    /// What is wrong there.
    pub cause: Cause,
}

/// What is wrong in a line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// A `\u` escape lacks four hexadecimal digits, or is an unpaired surrogate.
    #[error("{0} is not the code of a character; write a literal backslash as \\\\")]
    Unicode(String),
    /// The file has zero bytes. It may be UTF-16 without a byte-order mark, or damaged by a power cut.
    #[error("the file holds bytes of value 0, so it is not text in UTF-8 or Latin-1; save it again as UTF-8")]
    Zero,
}

/// Every setting in the order of the file. A key may come twice; for Kafka the last one counts.
///
/// The bytes are UTF-16 if they begin with its byte-order mark, UTF-8 if they are valid UTF-8, and else Latin-1.
///
/// # Errors
/// The first line with a `\u` escape that names no character, or with a byte of value 0.
pub fn parse(bytes: &[u8]) -> Result<Vec<Property>, ParseError> {
    let text = decode(bytes);
    LogicalLines::new(&text)
        .map(|(line, text)| property(line, &text).map_err(|cause| ParseError { line, cause }))
        .collect()
}

/// Returns whether a key has the form of a setting's name, so that a message may repeat it. Any other key may be a line
/// of a secret that was pasted into the file.
pub fn is_name(key: &str) -> bool {
    let is_word = |word: &str| {
        (1..=32).contains(&word.len()) && word.chars().all(|next| next.is_ascii_alphanumeric() || "_-".contains(next))
    };
    let is_one_case = |case: fn(char) -> bool| key.chars().all(|next| case(next) || next == '_');
    key.split('.').all(is_word)
        && (key.contains('.') || is_one_case(char::is_lowercase) || is_one_case(char::is_uppercase))
}

/// The key ends at the first `=`, `:` or blank without a backslash before it.
fn property(line: usize, text: &str) -> Result<Property, Cause> {
    if text.contains('\0') {
        return Err(Cause::Zero);
    }
    let mut rest = Characters::new(text);
    let key = rest.take_until(|next| matches!(next, '=' | ':') || lines::is_blank(next))?;
    rest.skip(lines::is_blank);
    if rest.skip_one(|next| matches!(next, '=' | ':')) {
        rest.skip(lines::is_blank);
    }
    let value = rest.take_until(|_| false)?;
    Ok(Property { key, value: value.trim().to_owned(), line })
}

#[cfg(test)]
mod tests;
