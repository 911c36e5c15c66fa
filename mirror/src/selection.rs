//! Which topics are mirrored, and what their copies are called.

use std::{fmt::Debug, sync::Arc};

use regex::{Regex, RegexBuilder};
use tidemark_client::wire::own_topics::is_reserved;

/// The memory limit for a compiled pattern.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Returns whether a name has the form `unmirrored.EPOCH.NAME`. Such a topic begins at the fork point of a failback, and
/// the records before that are in the topic that it was made from.
pub(crate) fn is_failback_backup(topic: &str) -> bool {
    let parts = topic.strip_prefix("unmirrored.").and_then(|rest| rest.split_once('.'));
    parts.is_some_and(|(epoch, _)| epoch.parse::<u32>().is_ok())
}

/// Decides which topics are mirrored and names their copies. The mirror asks again at every refresh.
pub trait TopicRule: Debug + Send + Sync {
    /// Returns whether the topic is mirrored.
    fn contains(&self, topic: &str) -> bool;
    /// Returns the name of the topic's copy.
    fn copy_of(&self, topic: &str) -> String;
    /// Returns whether the topic has high priority, whatever its own setting says.
    fn has_priority(&self, _topic: &str) -> bool {
        false
    }
    /// Returns whether a setting keeps the topic from being copied for now. Its copy then waits instead of stopping.
    fn is_withheld(&self, _topic: &str) -> bool {
        false
    }
    /// Returns whether an operator has given up the records of a missing topic, so that those which were not copied are no loss.
    #[doc(hidden)]
    fn is_discarded(&self, _topic: &str) -> bool {
        false
    }
    /// Returns the bytes that a budget has left for the users' topics without high priority. Only exact mode asks.
    fn bytes_left(&self) -> Option<u64> {
        None
    }
}

/// A shared [`TopicRule`].
#[derive(Debug, Clone)]
pub struct Selection(Arc<dyn TopicRule>);

#[derive(Debug)]
struct PrefixRule {
    pattern: Regex,
    prefix: String,
}

#[deny(clippy::missing_trait_methods)]
impl TopicRule for PrefixRule {
    fn contains(&self, topic: &str) -> bool {
        !is_reserved(topic) && self.pattern.is_match(topic)
    }

    fn copy_of(&self, topic: &str) -> String {
        format!("{}{topic}", self.prefix)
    }

    fn has_priority(&self, _topic: &str) -> bool {
        false
    }

    fn is_discarded(&self, _topic: &str) -> bool {
        false
    }

    fn is_withheld(&self, _topic: &str) -> bool {
        false
    }

    fn bytes_left(&self) -> Option<u64> {
        None
    }
}

/// A topic pattern that does not compile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the topic pattern {pattern:?} is not a valid regular expression: {cause}")]
pub struct PatternError {
    /// The pattern.
    pub pattern: String,
    /// The reason why the pattern is invalid.
    pub cause: String,
}

impl Selection {
    /// Selects topics whose whole name matches one of the regular expressions and does not start with `__`.
    ///
    /// # Errors
    /// Returns the first pattern that does not compile.
    pub fn new<P: AsRef<str>>(patterns: &[P], prefix: &str) -> Result<Self, PatternError> {
        let compiled = |pattern: &str| RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
        let wrong = |pattern: &str, cause: &regex::Error| PatternError {
            pattern: pattern.to_owned(),
            // The last line has the cause. The lines before it only mark the position.
            cause: cause.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned(),
        };
        for pattern in patterns.iter().map(AsRef::as_ref) {
            compiled(pattern).map_err(|cause| wrong(pattern, &cause))?;
        }
        let each: Vec<String> = patterns.iter().map(|pattern| format!("(?:{})", pattern.as_ref())).collect();
        let all = format!("^(?:{})$", each.join("|"));
        let pattern = compiled(&all).map_err(|cause| wrong(&all, &cause))?;
        Ok(Self::custom(Arc::new(PrefixRule { pattern, prefix: prefix.to_owned() })))
    }

    /// Selects and names topics by the caller's own rule.
    pub fn custom(rule: Arc<dyn TopicRule>) -> Self {
        Self(rule)
    }

    /// Returns whether the topic is mirrored.
    pub fn contains(&self, topic: &str) -> bool {
        self.0.contains(topic)
    }

    /// Returns the name of the topic's copy.
    pub fn copy_of(&self, topic: &str) -> String {
        self.0.copy_of(topic)
    }

    pub(crate) fn has_priority(&self, topic: &str) -> bool {
        self.0.has_priority(topic)
    }

    pub(crate) fn is_withheld(&self, topic: &str) -> bool {
        self.0.is_withheld(topic)
    }

    pub(crate) fn is_discarded(&self, topic: &str) -> bool {
        self.0.is_discarded(topic)
    }

    pub(crate) fn bytes_left(&self) -> Option<u64> {
        self.0.bytes_left()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_an_epoch_is_that_of_a_backup() {
        assert!(is_failback_backup("unmirrored.2.a.b"));
        assert!(
            !["unmirrored.notes", "unmirrored.2", "unmirrored.my.notes", "a.2.b"].into_iter().any(is_failback_backup)
        );
    }

    #[test]
    fn patterns_match_whole_names_and_skip_internal_topics() {
        let selection = Selection::new(&["sensors.*", "events|logs"], "plant-7.").unwrap();
        for (topic, is_mirrored) in
            [("sensors", true), ("sensors.temp", true), ("logs", true), ("logs2", false), ("my.sensors", false)]
        {
            assert_eq!(selection.contains(topic), is_mirrored, "{topic}");
        }
        let all = Selection::new(&[".*"], "").unwrap();
        assert!(all.contains("a") && !all.contains("__consumer_offsets"));
        assert_eq!(selection.copy_of("logs"), "plant-7.logs");
    }

    #[test]
    fn a_pattern_that_does_not_compile_is_named() {
        let wrong = Selection::new(&["fine", "a(b"], "").unwrap_err();
        assert!(wrong.pattern == "a(b" && wrong.to_string().contains("unclosed group"), "{wrong}");
    }
}
