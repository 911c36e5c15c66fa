//! Reads what the footer of a Parquet file says about its export.

use std::fs::File;

use bytes::Bytes;
use parquet::file::{metadata::ParquetMetaDataReader, reader::ChunkReader};
use tidemark_client::Cursor;

/// The key in the footer whose value is a JSON object with the counts of the export and its `next_cursor`.
pub(crate) const FOOTER_KEY: &str = "tidemark";

/// Returns the position after the records of a Parquet file that was exported from one topic.
///
/// # Errors
/// The file cannot be read, or is another kind of file.
pub fn next_cursor_of(file: &File) -> Result<Cursor, String> {
    next_cursor(file)
}

/// Does the same as [`next_cursor_of`] with the end of a file, which must have at least [`footer_bytes`].
///
/// # Errors
/// The footer is not complete, or belongs to another kind of file.
pub fn next_cursor_in(tail: &Bytes) -> Result<Cursor, String> {
    next_cursor(tail)
}

/// Returns how many bytes the footer takes at the end of a Parquet file, given at least the last eight.
pub fn footer_bytes(tail: &[u8]) -> Option<u64> {
    Some(u64::from(u32::from_le_bytes(*tail.strip_suffix(b"PAR1")?.last_chunk()?)) + 8)
}

fn next_cursor(file: &impl ChunkReader) -> Result<Cursor, String> {
    let metadata = ParquetMetaDataReader::new().parse_and_finish(file).map_err(|error| error.to_string())?;
    let mut entries = metadata.file_metadata().key_value_metadata().into_iter().flatten();
    let footer = entries.find(|entry| entry.key == FOOTER_KEY).and_then(|entry| entry.value.as_deref());
    let footer: serde_json::Value = serde_json::from_str(footer.unwrap_or_default()).unwrap_or_default();
    let cursor = footer["next_cursor"].as_str().and_then(|text| text.parse().ok());
    cursor.ok_or_else(|| "its footer has no position, so another program has written it".to_owned())
}
