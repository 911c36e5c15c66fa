//! Whom or what this process has refused lately. A managed site tells its core, which then holds a change of the settings.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::{Mutex, MutexGuard};

/// The kind for the name that a failed login has claimed.
pub const LOGINS: &str = "logins fail for";

/// Each kind has up to this many subjects, and then an empty one for all others.
const SUBJECTS_MAX: usize = 5;
const SUBJECT_BYTES_MAX: usize = 48;

static IS_KEPT: AtomicBool = AtomicBool::new(false);
static CHANGES: AtomicU32 = AtomicU32::new(0);
static ALL: Mutex<Refusals> = Mutex::new(Refusals(Vec::new()));

/// One subject of one kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Refusal {
    /// The beginning of a sentence, such as [`LOGINS`].
    pub kind: String,
    pub subject: String,
    /// Whether it has occurred since the reader last cleared this flag.
    pub is_fresh: bool,
    /// A time that the reader keeps here.
    pub at_ms: i64,
    /// Whether the subject was accepted afterwards, as it is after a mistyped password.
    pub is_over: bool,
    /// Whether it has returned after that. It then stays, because one of the subject's clients keeps failing.
    pub has_returned: bool,
}

#[derive(Debug, Default)]
pub struct Refusals(pub Vec<Refusal>);

/// Begins to keep refusals.
pub fn keep() {
    IS_KEPT.store(true, Ordering::Relaxed);
}

/// Whether [`note`] has any effect.
pub fn is_kept() -> bool {
    IS_KEPT.load(Ordering::Relaxed)
}

/// Notes that the site's settings have changed, so that the causes of earlier refusals may be gone.
pub fn note_change() {
    CHANGES.fetch_add(1, Ordering::Relaxed);
}

/// Returns a number that each such change raises.
pub fn changes() -> u32 {
    CHANGES.load(Ordering::Relaxed)
}

/// Returns the refusals for their one reader, which also removes old ones.
pub fn all() -> MutexGuard<'static, Refusals> {
    ALL.lock()
}

/// Notes a refusal.
pub fn note(kind: &str, subject: &str) {
    if is_kept() {
        all().note(kind, &plain(subject));
    }
}

/// Notes that a subject was accepted.
pub fn withdraw(kind: &str, subject: &str) {
    if is_kept() {
        all().withdraw(kind, &plain(subject));
    }
}

/// A client can choose the subject, so only its beginning and its plain characters are kept.
fn plain(subject: &str) -> String {
    let start = &subject[..subject.floor_char_boundary(SUBJECT_BYTES_MAX)];
    start.replace(|one: char| one.is_control() || ['"', '\\'].contains(&one), "?")
}

impl Refusals {
    fn find(&mut self, kind: &str, subject: &str) -> Option<&mut Refusal> {
        self.0.iter_mut().find(|known| known.kind == kind && known.subject == subject)
    }

    fn note(&mut self, kind: &str, subject: &str) {
        if let Some(known) = self.find(kind, subject) {
            known.has_returned |= std::mem::take(&mut known.is_over);
            known.is_fresh = true;
        } else if !subject.is_empty() && self.0.iter().filter(|known| known.kind == kind).count() >= SUBJECTS_MAX {
            self.note(kind, "");
        } else {
            self.0.push(Refusal { kind: kind.into(), subject: subject.into(), is_fresh: true, ..Refusal::default() });
        }
    }

    fn withdraw(&mut self, kind: &str, subject: &str) {
        if let Some(known) = self.find(kind, subject) {
            known.is_over = !known.has_returned;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(all: &Refusals) -> Vec<&str> {
        all.0.iter().filter(|one| !one.is_over).map(|one| &*one.subject).collect()
    }

    #[test]
    fn a_flood_of_subjects_leaves_room_for_other_kinds() {
        let mut all = Refusals::default();
        ["a1", "a2", "b", "a1", "c", "d", "e", "f"].iter().for_each(|user| all.note(LOGINS, user));
        all.note("messages", "e");
        assert_eq!(open(&all), ["a1", "a2", "b", "c", "d", "", "e"]);
    }

    #[test]
    fn a_success_ends_a_refusal_only_once() {
        let mut all = Refusals::default();
        for expected in [&[][..], &["oven"]] {
            all.note(LOGINS, "oven");
            all.withdraw(LOGINS, "oven");
            assert_eq!(open(&all), expected);
        }
    }
}
