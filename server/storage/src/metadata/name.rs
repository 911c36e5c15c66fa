//! Validates topic names like Kafka's `Topic.validate`.

use tidemark_wire::TOPIC_NAME_LEN_MAX;

/// An invalid topic name, with Kafka's message. Clients get INVALID_TOPIC_EXCEPTION.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NameError(String);

/// Checks that a name has up to 249 letters, digits, `.`, `_` and `-`, and is not `.` or `..`.
///
/// # Errors
/// The error names the rule that the name breaks.
pub fn check_topic_name(name: &str) -> Result<(), NameError> {
    let refuse = |what: String| Err(NameError(what));
    if name.is_empty() {
        return refuse("Topic name is invalid: the empty string is not allowed".into());
    }
    if name == "." || name == ".." {
        return refuse(format!("Topic name is invalid: '{name}' is not allowed"));
    }
    if name.len() > TOPIC_NAME_LEN_MAX {
        return refuse(format!(
            "Topic name is invalid: the length of '{name}' is longer than the max allowed length {TOPIC_NAME_LEN_MAX}"
        ));
    }
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        let what = "contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'";
        return refuse(format!("Topic name is invalid: '{name}' {what}"));
    }
    Ok(())
}

/// The name of a topic in Kafka's metrics. Two topics with the same metric name collide. Returns `None` for a name
/// without `.` and `_`, which cannot collide.
pub fn metric_name(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_kafka() {
        for good in ["a", "a.b_c-D9", &"x".repeat(249)] {
            assert!(check_topic_name(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a/b", "a b", "ä", "a\0", &"x".repeat(250)] {
            assert!(check_topic_name(bad).is_err(), "{bad}");
        }
        assert_eq!(metric_name("a.b"), metric_name("a_b"));
        assert_eq!(metric_name("a-b"), None);
    }
}
