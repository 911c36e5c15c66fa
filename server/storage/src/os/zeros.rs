//! Makes room in a buffer for what is read or written next.

/// Does what `bytes.resize(len, 0)` does. Without optimisation that call writes byte by byte, which slows
/// the tests of the storage.
pub(crate) fn resize(bytes: &mut Vec<u8>, len: usize) {
    match len.checked_sub(bytes.len()) {
        Some(more) if cfg!(debug_assertions) => bytes.append(&mut vec![0; more]),
        _ => bytes.resize(len, 0),
    }
}
