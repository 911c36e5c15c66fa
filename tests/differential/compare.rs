//! Compares the responses of two brokers and filters out the allowed differences.

use crate::peer::Peer;

/// An allowed difference: the cases and paths that it covers (`*` is a wildcard), and the reason.
#[derive(Debug, Clone, Copy)]
pub struct AllowedDifference {
    pub case: &'static str,
    pub path: &'static str,
    pub reason: &'static str,
}

/// One value that is not the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub case: String,
    pub path: String,
    pub ours: String,
    pub theirs: String,
}

impl std::fmt::Display for Difference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}: {} here, {} in Kafka", self.case, self.path, self.ours, self.theirs)
    }
}

/// Everything that differs, in the order of cases and paths.
pub fn differences(ours: &Peer, theirs: &Peer) -> Vec<Difference> {
    let mut out = Vec::new();
    let absent = || "absent".to_owned();
    for case in ours.responses.keys().chain(theirs.responses.keys().filter(|case| !ours.responses.contains_key(*case)))
    {
        let (Some(left), Some(right)) = (ours.responses.get(case), theirs.responses.get(case)) else {
            out.push(Difference { case: case.clone(), path: "case".to_owned(), ours: absent(), theirs: absent() });
            continue;
        };
        for path in left.keys().chain(right.keys().filter(|path| !left.contains_key(*path))) {
            let (ours, theirs) = (left.get(path), right.get(path));
            if ours != theirs {
                let or_absent = |value: Option<&String>| value.cloned().unwrap_or_else(absent);
                out.push(Difference {
                    case: case.clone(),
                    path: path.clone(),
                    ours: or_absent(ours),
                    theirs: or_absent(theirs),
                });
            }
        }
    }
    out
}

/// The differences that no row allows, and the rows that allowed nothing.
pub fn judge<'a>(
    found: &[Difference],
    allowed: &'a [AllowedDifference],
) -> (Vec<Difference>, Vec<&'a AllowedDifference>) {
    let mut used = vec![false; allowed.len()];
    let mut left = Vec::new();
    for difference in found {
        let rows = allowed.iter().enumerate();
        let mut covering =
            rows.filter(|(_, row)| like(row.case, &difference.case) && like(row.path, &difference.path)).peekable();
        if covering.peek().is_none() || difference.path.ends_with("error_code") || difference.path == "outcome" {
            left.push(difference.clone());
        }
        covering.for_each(|(at, _)| used[at] = true);
    }
    (left, allowed.iter().zip(used).filter(|(_, used)| !used).map(|(row, _)| row).collect())
}

/// Whether a text is like a pattern, in which `*` stands for any run of characters.
pub fn like(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(head) else { return false };
    rest.is_empty() || text.char_indices().map(|(at, _)| &text[at..]).chain([""]).any(|tail| like(rest, tail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(case: &str, path: &str) -> Difference {
        Difference { case: case.to_owned(), path: path.to_owned(), ours: "1".to_owned(), theirs: "2".to_owned() }
    }

    #[test]
    fn allowed_differences_match_by_pattern_and_never_cover_error_codes() {
        assert!(
            like("a*c", "abc")
                && like("*", "")
                && like("a*", "a")
                && like("*b*", "abc")
                && !like("a*c", "abd")
                && !like("a", "ab")
        );
        let rows = [
            AllowedDifference { case: "x *", path: "*", reason: "" },
            AllowedDifference { case: "y", path: "size", reason: "" },
        ];
        let found = [
            difference("x 1", "a.b"),
            difference("x 2", "topics[0].error_code"),
            difference("x 3", "outcome"),
            difference("z", "size"),
        ];
        let (left, unused) = judge(&found, &rows);
        assert_eq!(left, &found[1..]);
        assert_eq!(unused.iter().map(|row| row.case).collect::<Vec<_>>(), ["y"]);
    }
}
