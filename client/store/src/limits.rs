//! The names and sizes that all stores accept.

use crate::{StoreError, error::Action};

/// The most that one request writes or reads. All of it is in memory at once.
pub const OBJECT_BYTES_MAX: u64 = 512 << 20;

pub(crate) fn check_size(bytes: u64) -> Result<(), StoreError> {
    if bytes > OBJECT_BYTES_MAX {
        let limit = OBJECT_BYTES_MAX >> 20;
        return Err(StoreError::refused(format!("it has {bytes} bytes, and one request carries at most {limit} MiB")));
    }
    Ok(())
}

/// Names can come from the content of a store, so none may lead out of it.
pub(crate) fn check_name(action: Action, name: &str) -> Result<(), StoreError> {
    let is_top = action == Action::List && name.is_empty();
    if !is_top && name.split('/').any(|part| matches!(part, "" | "." | "..") || part.contains(char::is_control)) {
        return Err(StoreError::refused("a part of the name is empty, is `.` or `..`, or has a control character"));
    }
    Ok(())
}
