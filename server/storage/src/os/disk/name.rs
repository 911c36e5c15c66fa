//! Builds file names with a suffix within the file system's length limit.

/// Bytes that a name may have on the file systems of Linux.
const NAME_BYTES_MAX: usize = 255;

/// Appends a suffix, shortening the name if the result would be too long. The suffix alone must therefore make the
/// result unique.
pub fn with_ending(name: &str, ending: &str) -> String {
    let stem_max = NAME_BYTES_MAX.saturating_sub(ending.len());
    format!("{}{ending}", &name[..name.floor_char_boundary(stem_max)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_shortened_only_if_it_is_too_long() {
        assert_eq!(with_ending("t-0", ".7-delete"), "t-0.7-delete");
        let (fits, long) = ("x".repeat(246), "x".repeat(247));
        assert_eq!(with_ending(&fits, ".7-delete"), format!("{fits}.7-delete"));
        assert_eq!(with_ending(&long, ".7-delete"), format!("{fits}.7-delete"));
        assert_eq!(with_ending(&"é".repeat(127), ".7-delete"), format!("{}.7-delete", "é".repeat(123)));
    }
}
