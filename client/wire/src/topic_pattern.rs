//! Patterns for the names of topics, in which a `*` stands for any characters.

/// Whether a name has a `*`. No topic has one.
#[doc(hidden)]
pub fn is_pattern(name: &str) -> bool {
    name.contains('*')
}

/// Whether a name matches a pattern.
pub fn matches(pattern: &str, name: &str) -> bool {
    if !is_pattern(pattern) {
        return pattern == name;
    }
    let mut pieces = pattern.split('*');
    let (first, last) = (pieces.next().unwrap_or_default(), pieces.next_back().unwrap_or_default());
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.and_then(|middle| pieces.try_fold(middle, |rest, piece| Some(rest.split_once(piece)?.1))).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_characters() {
        for (pattern, name) in [("*.sensors", "eu.plant-7.sensors"), ("*", "a"), ("a*b*c", "abc"), ("a**", "a")] {
            assert!(matches(pattern, name), "{pattern}");
        }
        for (pattern, name) in
            [("*.sensors", "sensors"), ("*.sensors", "a.sensors2"), ("ab*ba", "aba"), ("*a*b*", "ba"), ("a", "ab")]
        {
            assert!(!matches(pattern, name), "{pattern}");
        }
    }
}
