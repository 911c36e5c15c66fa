//! Parses the value of `sasl.jaas.config`: `CLASS required name="value" ...;`.
//!
//! The value contains passwords, so neither errors nor `Debug` repeat any option.

use std::fmt;

/// A JAAS login module with its options.
#[derive(Clone)]
pub struct LoginModule {
    /// The Java class, such as `org.apache.kafka.common.security.plain.PlainLoginModule`.
    pub class: String,
    /// The names and values of the options, in the order they were written.
    pub options: Vec<(String, String)>,
}

impl LoginModule {
    /// Returns the class without its package, such as `PlainLoginModule`.
    pub fn simple_name(&self) -> &str {
        self.class.rsplit('.').next().unwrap_or_default()
    }

    /// Returns the value of an option. If the option is repeated, the last value counts.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("LoginModule").field("class", &self.class).finish_non_exhaustive()
    }
}

/// A syntax error in `sasl.jaas.config`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JaasError {
    /// The class or its control flag is missing.
    #[error("the value must begin with the class of a login module and the word 'required'")]
    Module,
    /// The option with this number, counted from 1, is malformed.
    #[error("option number {0} is not written as name=\"value\"")]
    Option(usize),
    /// A quoted value or a comment does not end.
    #[error("a quotation mark or a comment is not closed")]
    Unclosed,
    /// The final semicolon is missing.
    #[error("the value must end with ';' (to continue it on the next line, end the line with a backslash)")]
    Semicolon,
    /// Text follows the semicolon.
    #[error("only one login module is allowed, but more text follows the ';'")]
    Trailing,
}

enum Token {
    Text(String),
    Equals,
    Semicolon,
}

/// Parses one login module. Values may be bare or in single or double quotes, and Java comments are skipped.
///
/// # Errors
/// The first syntax error.
pub fn parse(text: &str) -> Result<LoginModule, JaasError> {
    let tokens = tokenize(text)?;
    let [Token::Text(class), Token::Text(flag), rest @ ..] = tokens.as_slice() else {
        return Err(JaasError::Module);
    };
    if !["required", "requisite", "sufficient", "optional"].contains(&flag.to_ascii_lowercase().as_str()) {
        return Err(JaasError::Module);
    }
    let (mut rest, mut options) = (rest, Vec::new());
    while let [Token::Text(name), Token::Equals, Token::Text(value), after @ ..] = rest {
        options.push((name.clone(), value.clone()));
        rest = after;
    }
    match rest {
        [Token::Semicolon] => Ok(LoginModule { class: class.clone(), options }),
        [Token::Semicolon, ..] => Err(JaasError::Trailing),
        [] => Err(JaasError::Semicolon),
        _ => Err(JaasError::Option(options.len() + 1)),
    }
}

fn tokenize(text: &str) -> Result<Vec<Token>, JaasError> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let (token, after) = match first {
            '=' => (Some(Token::Equals), &rest[1..]),
            ';' => (Some(Token::Semicolon), &rest[1..]),
            '"' | '\'' => quoted(&rest[1..], first).map(|(value, after)| (Some(Token::Text(value)), after))?,
            '/' if rest.starts_with("//") => (None, rest.split_once('\n').map_or("", |(_, after)| after)),
            '/' if rest.starts_with("/*") => (None, rest[2..].split_once("*/").ok_or(JaasError::Unclosed)?.1),
            _ => {
                let end = rest.find(|next: char| next.is_whitespace() || "=;\"'".contains(next)).unwrap_or(rest.len());
                (Some(Token::Text(rest[..end].to_owned())), &rest[end..])
            }
        };
        tokens.extend(token);
        rest = after.trim_start();
    }
    Ok(tokens)
}

/// Reads up to the closing `quote`, and returns the unescaped value and the text after the quote.
fn quoted(text: &str, quote: char) -> Result<(String, &str), JaasError> {
    let mut value = String::new();
    let mut rest = text.chars();
    loop {
        value.push(match rest.next().ok_or(JaasError::Unclosed)? {
            '\\' => match rest.next().ok_or(JaasError::Unclosed)? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            next if next == quote => return Ok((value, rest.as_str())),
            next => next,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_escapes_and_comments_are_understood() {
        let text = r#" a.b.PlainLoginModule Required /* x="y" */ username = alice password="p;\"//\\ä" b='"'; // end"#;
        let module = parse(text).unwrap();
        assert_eq!(module.simple_name(), "PlainLoginModule");
        let values = ["username", "password", "b", "x"].map(|name| module.option(name));
        assert_eq!(values, [Some("alice"), Some(r#"p;"//\ä"#), Some("\""), None]);
        assert!(!format!("{module:?}").contains("p;"));
        assert!(parse("ScramLoginModule required;").unwrap().options.is_empty());
    }

    #[test]
    fn each_syntax_error_has_its_own_message() {
        let cases = [
            ("", JaasError::Module),
            ("Module username=a;", JaasError::Module),
            ("Module required a=1 password;", JaasError::Option(2)),
            ("Module required a=\"1;", JaasError::Unclosed),
            ("Module required a=1", JaasError::Semicolon),
            ("Module required; Other required;", JaasError::Trailing),
        ];
        for (text, expected) in cases {
            assert_eq!(parse(text).unwrap_err(), expected, "{text}");
        }
    }
}
