//! The value of `--key-separator`.

/// Text in which `\t` is a tab and `\0` a zero byte, since those are hard to pass from a shell. There are no other
/// escapes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Separator(pub String);

impl From<&str> for Separator {
    fn from(text: &str) -> Self {
        Self(text.replace("\\t", "\t").replace("\\0", "\0"))
    }
}

/// Parses a separator for splitting lines, which must not be empty.
pub(crate) fn to_cut(text: &str) -> Result<Separator, String> {
    if text.is_empty() { Err("it needs at least one character".to_owned()) } else { Ok(text.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tab_can_be_typed() {
        for (typed, hint) in [("\\t", "\t"), ("\\0", "\0"), (":", ":"), ("\t", "\t"), ("\\", "\\"), ("a\\nb", "a\\nb")]
        {
            assert_eq!(to_cut(typed), Ok(Separator(hint.to_owned())));
        }
        assert!(to_cut("").is_err());
    }
}
