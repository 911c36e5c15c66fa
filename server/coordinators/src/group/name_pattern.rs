//! Compiles the regular expressions that clients send to match whole names. They have RE2 syntax, run in linear time,
//! and may contain quotes from Java's `Pattern.quote`.

use regex::{Regex, RegexBuilder};

/// The maximum size of a compiled expression.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Compiles an expression that must match a whole name.
///
/// # Errors
/// Fails if the expression is invalid or too large.
pub fn name_pattern(pattern: &str) -> Result<Regex, regex::Error> {
    let pattern = unquoted(pattern);
    let build = |text: &str| RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build();
    // Compile it alone first, so that it cannot close the group that is wrapped around it.
    build(&pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// Escapes the text between `\Q` and `\E`, because the `regex` crate does not support these quotes.
fn unquoted(pattern: &str) -> String {
    let (mut plain, mut rest) = (String::with_capacity(pattern.len()), pattern);
    while let Some((before, escaped)) = rest.split_once('\\') {
        plain.push_str(before);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (quoted, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain.push_str(&regex::escape(quoted));
            rest = after;
        } else {
            let escape = escaped.chars().next();
            plain.extend(['\\'].into_iter().chain(escape));
            rest = &escaped[escape.map_or(0, char::len_utf8)..];
        }
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_is_literal_and_patterns_match_whole_names() {
        let matches = |pattern: &str, name: &str| name_pattern(pattern).unwrap().is_match(name);
        assert!(matches(r"\Qorders.\E.*", "orders.eu") && !matches(r"\Qorders.\E.*", "orders-eu"));
        assert!(matches(r"a\Q.b", "a.b") && !matches(r"a\Q.b", "axb"));
        assert!(matches(r"\\Q\d", r"\Q1"));
        assert!(matches("a|b", "b") && !matches("a|b", "ab"));
        for bad in ["(", "a)|(b", r"\", r"(?=a)"] {
            assert!(name_pattern(bad).is_err(), "{bad}");
        }
    }
}
