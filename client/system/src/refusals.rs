//! Whom or what this process has refused lately. A managed site tells its core, which then holds a change of the settings.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::Mutex;

/// Each kind has up to this many subjects, and then an empty one for all others.
const SUBJECTS_MAX: usize = 5;
const SUBJECT_BYTES_MAX: usize = 48;

static IS_KEPT: AtomicBool = AtomicBool::new(false);
static NOTED: Mutex<Vec<Refusal>> = Mutex::new(Vec::new());

/// The beginning of a sentence, such as `logins fail for`, and its subject.
pub type Refusal = (String, String);

/// Begins to keep refusals.
pub fn keep() {
    IS_KEPT.store(true, Ordering::Relaxed);
}

/// Whether [`note`] has any effect.
pub fn is_kept() -> bool {
    IS_KEPT.load(Ordering::Relaxed)
}

/// Notes a refusal. A client can choose the subject, so only its beginning and its plain characters are kept.
pub fn note(kind: &'static str, subject: &str) {
    if is_kept() {
        let subject = &subject[..subject.floor_char_boundary(SUBJECT_BYTES_MAX)];
        let subject = subject.replace(|one: char| one.is_control() || ['"', '\\'].contains(&one), "?");
        place(&mut NOTED.lock(), kind, &subject);
    }
}

/// Returns the refusals since the last call.
pub fn take() -> Vec<Refusal> {
    std::mem::take(&mut NOTED.lock())
}

/// Returns the place of a refusal in a list, to which it is added if necessary. Subjects that differ only in digits share one.
pub fn place(all: &mut Vec<Refusal>, kind: &str, subject: &str) -> usize {
    fn letters(text: &str) -> impl Iterator<Item = u8> {
        text.bytes().filter(|byte| !byte.is_ascii_digit())
    }
    let is_same = |known: &str| known.is_empty() == subject.is_empty() && letters(known).eq(letters(subject));
    if let Some(place) = all.iter().position(|known| known.0 == kind && is_same(&known.1)) {
        place
    } else if !subject.is_empty() && all.iter().filter(|known| known.0 == kind).count() >= SUBJECTS_MAX {
        place(all, kind, "")
    } else {
        all.push((kind.to_owned(), subject.to_owned()));
        all.len() - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_subjects_leaves_room_for_other_kinds() {
        let mut all = Vec::new();
        let places = ["oven1", "oven22", "a", "b", "c", "d", "e", "f", "a"].map(|user| place(&mut all, "logins", user));
        assert_eq!(places, [0, 0, 1, 2, 3, 4, 5, 5, 1]);
        assert_eq!(all[5].1, "");
        assert_eq!(place(&mut all, "messages", "e"), 6);
    }
}
