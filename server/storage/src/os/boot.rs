//! The machine's boot id. If it has changed, data that was only in the page cache is lost.

use std::io;

/// The random id that the kernel generates at each boot.
///
/// # Errors
/// Fails if the kernel does not provide one.
pub fn id() -> io::Result<String> {
    super::platform::boot_id()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_boot_id_is_stable() {
        let id = super::id().unwrap();
        assert!(!id.is_empty() && id == super::id().unwrap());
    }
}
