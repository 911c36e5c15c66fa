//! Decides how long `tidemark edge apply` waits for failed sites, which retry by themselves.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemark_link::settings::SettingsState;
use tokio::time::Instant;

/// A site may fail for a moment, as when one of its brokers restarts.
const AFTER_FAILURE: Duration = Duration::from_millis(2500);
/// One recovery suggests that the file is right, so the other sites get time for a timeout and another attempt.
const AFTER_RECOVERY: Duration = Duration::from_secs(30);
/// The longest wait after the last news. In a large fleet, some site or other may fail and recover all the time.
const WAIT_MAX: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Recovery {
    /// Each site that has failed, and whether it has recovered. Only the first time counts, so that the wait ends.
    sites: BTreeMap<String, bool>,
    /// The sites that have applied the change at some time.
    confirmed: BTreeSet<String>,
    /// When a site last gave its first answer or its first confirmation, or failed while all others were well.
    last_news: Option<Instant>,
    deadline: Option<Instant>,
    was_failing: bool,
}

impl Recovery {
    /// Takes the current states, and returns whether there are failed sites that are worth waiting for.
    pub(super) fn is_likely<'a>(
        &mut self,
        states: impl Iterator<Item = (&'a String, SettingsState)>,
        now: Instant,
    ) -> bool {
        let mut is_failing = false;
        for (site, state) in states {
            is_failing |= state == SettingsState::Failed;
            let is_news = match state {
                SettingsState::Applied => self.confirmed.insert(site.clone()),
                SettingsState::Failed if !self.was_failing => true,
                SettingsState::Failed => !self.confirmed.contains(site) && !self.sites.contains_key(site),
                _ => false,
            };
            if is_news {
                self.last_news = Some(now);
            }
            let (has_recovered, span) = match (state, self.sites.get(site).copied()) {
                (SettingsState::Failed, None) => (false, AFTER_FAILURE),
                (SettingsState::Failed, Some(known)) if !self.was_failing => (known, AFTER_FAILURE),
                (SettingsState::Applied, Some(false)) => (true, AFTER_RECOVERY),
                _ => continue,
            };
            self.sites.insert(site.clone(), has_recovered);
            self.deadline = self.deadline.max(Some(now + span));
        }
        self.was_failing = is_failing;
        let end = self.deadline.min(self.last_news.map(|news| news + WAIT_MAX));
        is_failing && end.is_some_and(|end| now < end)
    }
}

#[cfg(test)]
mod tests {
    use SettingsState::{Applied, Failed, Pending};

    use super::*;

    /// Each step has its second, the states of two sites, and whether the command waits.
    fn check(steps: &[(u64, [SettingsState; 2], bool)]) {
        let (mut recovery, start, names) = (Recovery::default(), Instant::now(), ["a", "b"].map(str::to_owned));
        for (second, states, waits) in steps {
            let now = start + Duration::from_secs(*second);
            assert_eq!(recovery.is_likely(names.iter().zip(*states), now), *waits, "at {second} s");
        }
    }

    #[test]
    fn a_wrong_file_is_reported_soon_after_the_last_site_has_failed() {
        check(&[(0, [Failed, Pending], true), (9, [Failed, Failed], true), (12, [Failed, Failed], false)]);
    }

    #[test]
    fn the_wait_continues_while_sites_recover() {
        check(&[
            (0, [Failed, Failed], true),
            (2, [Applied, Failed], true),
            (31, [Applied, Failed], true),
            (31, [Applied, Applied], false),
            (999, [Failed, Applied], true),
        ]);
    }

    #[test]
    fn the_wait_ends_although_the_sites_of_a_large_fleet_fail_in_turn() {
        let (mut recovery, start) = (Recovery::default(), Instant::now());
        let names: Vec<_> = (0..100).map(|number| format!("e{number}")).collect();
        // Each site fails for two seconds. The last news is the recovery of the first one.
        let end = (0..200).find(|second| {
            let states = (0..).map(|site| if site == second / 2 { Failed } else { Applied });
            !recovery.is_likely(names.iter().zip(states), start + Duration::from_secs(*second))
        });
        assert_eq!(end, Some(2 + WAIT_MAX.as_secs()));
    }

    #[test]
    fn a_site_that_fails_again_and_again_does_not_prolong_the_wait() {
        check(&[
            (0, [Failed, Failed], true),
            (2, [Applied, Failed], true),
            (31, [Failed, Failed], true),
            (32, [Applied, Failed], false),
        ]);
    }
}
