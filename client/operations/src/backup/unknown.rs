//! Data that no manifest describes. It may belong to a backup that is still being copied, so only a person removes it.

/// A file, the end of a file, or an object.
pub struct Unknown {
    /// Its name below the directory of the backups.
    pub name: String,
    /// The beginning of the file that a backup needs, or 0.
    pub needed_bytes: u64,
    /// The size of the rest.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    pub written_ms: i64,
    /// Whether a run that is under way or was interrupted may have written it.
    pub is_unfinished: bool,
}

/// Returns a warning if there are any such names.
pub(super) fn warning(place: &str, names: &[String]) -> Option<String> {
    Some(format!(
        "warning: no manifest describes the data in {} of the files, such as {}, so it is left alone; if the directory is \
         still being copied, verify it afterwards, and otherwise run `tidemark backup clean {place}`",
        names.len(),
        names.first()?
    ))
}
