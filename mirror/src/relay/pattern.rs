//! Lists of Java regular expressions, each of which must match a whole name.

use fancy_regex::Regex;

/// Java's character classes that the regex library spells differently. Like Java's, they cover ASCII only.
const CLASSES: [&str; 13] = [
    "Alnum", "Alpha", "ASCII", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];

/// A list of patterns. An empty list matches nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Patterns(Option<Regex>);

impl Patterns {
    /// Parses a comma-separated list. The error names the pattern that does not compile.
    pub fn parse(list: &str) -> Result<Self, String> {
        let compile = |shown: &str, pattern: &str| {
            Regex::new(pattern).map_err(|cause| format!("{shown:?} is not a valid regular expression ({cause})"))
        };
        let mut groups = Vec::new();
        for pattern in split(list) {
            let translated = translate(pattern);
            compile(pattern, &translated)?;
            groups.push(translated);
        }
        if groups.is_empty() {
            return Ok(Self(None));
        }
        compile(list, &format!("^(?:{})$", groups.join("|"))).map(|regex| Self(Some(regex)))
    }

    /// A name on which the pattern exceeds the backtracking limit does not match.
    pub fn matches(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|regex| regex.is_match(name).unwrap_or(false))
    }
}

/// Splits at commas, except those of a repetition such as `{1,3}`.
fn split(list: &str) -> impl Iterator<Item = &str> {
    let mut in_braces = false;
    let parts = list.split(move |next: char| {
        in_braces = next == '{' || (in_braces && (next.is_ascii_digit() || next == ','));
        next == ',' && !in_braces
    });
    parts.map(str::trim).filter(|pattern| !pattern.is_empty())
}

/// Rewrites the escapes in which Java differs from the regex library.
fn translate(mut rest: &str) -> String {
    let mut out = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        out.push_str(before);
        let mut characters = after.chars();
        let escaped = characters.next();
        rest = characters.as_str();
        let class =
            rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).filter(|(name, _)| CLASSES.contains(name));
        match (escaped, class) {
            (Some('Q'), _) => {
                let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
                out.push_str(&regex::escape(quoted));
                rest = after;
            }
            (Some(letter @ ('p' | 'P')), Some((name, after))) => {
                let negation = if letter == 'P' { "^" } else { "" };
                out.push_str(&format!("[{negation}[:{}:]]", name.to_lowercase()));
                rest = after;
            }
            (Some('h'), _) => out.push_str(r"[ \t]"),
            (Some('H'), _) => out.push_str(r"[^ \t]"),
            (Some('Z'), _) => out.push('$'),
            // In Java, a backslash before any punctuation quotes it.
            (Some(other), _) if !other.is_alphanumeric() => out.push_str(&regex::escape(&other.to_string())),
            _ => out.extend(std::iter::once('\\').chain(escaped)),
        }
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_patterns_match_whole_names() {
        for (list, matching, other) in [
            ("orders, pay.*", "payments", "my-orders"),
            ("^(?!tmp).*$", "orders", "tmp1"),
            (r".*(?<!\.dlq)", "a.dl", "a.dlq"),
            (r".*[\-\.]internal", "a-internal", "a_internal"),
            (r"\Qa.b-\E\d{1,2},x", "a.b-12", "axb-12"),
            (r"\p{Lower}++\_[\p{Digit}x]\P{Alpha}", "ab_x1", "ab_xy"),
            ("(?i)ORDERS", "orders", "order"),
            (r"[a-z&&[^b]]\w+", "ab", "ba"),
            (r"(\w+)-\1", "a-a", "a-b"),
        ] {
            let patterns = Patterns::parse(list).unwrap();
            assert!(patterns.matches(matching) && !patterns.matches(other), "{list}");
        }
        assert!(!Patterns::parse(" ").unwrap().matches(""));
    }

    #[test]
    fn an_invalid_pattern_is_named() {
        for pattern in ["*", "a(b", "a)|(b"] {
            assert!(Patterns::parse(&format!("fine,{pattern}")).unwrap_err().starts_with(&format!("{pattern:?}")));
        }
    }
}
