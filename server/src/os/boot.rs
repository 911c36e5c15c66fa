//! The machine's boot id. If it has changed, data that was only in the page cache is lost.

use std::{fs, io};

/// The random id that the kernel generates at each boot.
///
/// # Errors
/// Fails if the kernel does not provide one.
#[allow(clippy::disallowed_methods, reason = "this module wraps the operating system's API")]
pub fn id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_boot_id_is_stable() {
        let id = super::id().unwrap();
        assert!(!id.is_empty() && id == super::id().unwrap());
    }
}
