//! Resolves subscriptions by regular expression. The matching topics are persisted, so that all members and later
//! coordinators use the same result.

use super::{effects::Step, group::Group};
use crate::group::{
    error::GroupError,
    name_pattern::name_pattern,
    record::{ConsumerGroupRecord, ResolvedRegex},
};

/// The minimum time between two refreshes after topic changes.
const REFRESH_MIN_MS: i64 = 10_000;

/// Checks that a regular expression is valid.
///
/// # Errors
/// [`GroupError::InvalidRegularExpression`].
pub(super) fn check_regex(regex: &str) -> Result<(), GroupError> {
    name_pattern(regex).map(drop).map_err(|_| GroupError::InvalidRegularExpression)
}

impl Group {
    /// Schedules matching: immediately for new expressions, and rate-limited for known ones after topic changes.
    pub(super) fn watch_regexes(&mut self, step: &Step<'_>) {
        let is_new = self.tally.regexes.keys().any(|regex| !self.regexes.contains_key(regex));
        let resolved = self.regexes.values().map(|regex| (regex.resolved_ms, regex.version)).min();
        let Some((resolved_ms, version)) = resolved.filter(|_| !is_new) else {
            return self.deadlines.match_regexes_by(step.now.mono_ms);
        };
        if version != self.match_version(step) {
            let wait_ms = resolved_ms.saturating_add(REFRESH_MIN_MS).saturating_sub(step.now.wall_ms);
            self.deadlines.match_regexes_by(step.after(i32::try_from(wait_ms.min(REFRESH_MIN_MS)).unwrap_or(0)));
        }
    }

    /// Matches all expressions against the topics, and bumps the group epoch if a result changed.
    pub(super) fn match_regexes(&mut self, step: &mut Step<'_>) {
        let mut is_other = false;
        let wanted: Vec<String> = self.tally.regexes.keys().cloned().collect();
        for name in wanted {
            let Ok(regex) = name_pattern(&name) else { continue };
            let is_visible = |topic| self.describable_topics.as_ref().is_none_or(|filter| filter.accepts(topic));
            let topics = step
                .topics
                .names()
                .filter(|topic| regex.is_match(topic) && is_visible(*topic))
                .map(str::to_owned)
                .collect();
            let resolved = ResolvedRegex { topics, version: self.match_version(step), resolved_ms: step.now.wall_ms };
            is_other |= match self.regexes.get(&name) {
                Some(before) => before.topics != resolved.topics,
                None => !resolved.topics.is_empty(),
            };
            self.put(ConsumerGroupRecord::Regex(name, Some(resolved)), step);
        }
        if is_other {
            self.renew_epoch(true, step);
        }
    }

    /// A number that changes when the topics or the permissions change.
    fn match_version(&self, step: &Step<'_>) -> i64 {
        let permissions = self.describable_topics.as_ref().map_or(0, |filter| filter.version());
        i64::try_from(step.topics.version()).unwrap_or(i64::MAX).saturating_add(permissions)
    }
}
