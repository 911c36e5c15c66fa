//! Writes rows as Parquet, one row group at a time, and reads what the footer says about an export.

use std::{fs::File, sync::Arc};

use bytes::Bytes;
use parquet::{
    basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical},
    column::writer::{ColumnWriter, get_column_writer},
    data_type::ByteArray,
    errors::ParquetError,
    file::{
        metadata::{KeyValue, ParquetMetaDataReader},
        properties::{EnabledStatistics, WriterProperties},
        reader::ChunkReader,
        writer::{SerializedFileWriter, SerializedPageWriter, TrackedWrite},
    },
    schema::types::{ColumnPath, Type},
};
use tidemark_client::Cursor;
use tidemark_query::Value;
use tokio::task::yield_now;

use crate::{ExportError, columns::Column, kind::Kind};

/// The key in the footer whose value is a JSON object with the counts of the export and its `next_cursor`.
const FOOTER_KEY: &str = "tidemark";
/// The cells that are kept for a row group. The footer stays in memory and grows with each column of each group, so a wide
/// table has larger groups.
const GROUP_BYTES: usize = 8 << 20;
const GROUP_BYTES_PER_COLUMN: usize = 32 << 10;
/// The cells that are encoded before other tasks may run.
const STEP_CELLS: usize = 8192;

impl From<ParquetError> for ExportError {
    fn from(error: ParquetError) -> Self {
        Self::Parquet(error.to_string())
    }
}

/// The cells of one column. Only the vectors of its type are used.
#[derive(Default)]
struct Buffer {
    /// 0 for a null, and 1 for a value.
    levels: Vec<i16>,
    booleans: Vec<bool>,
    integers: Vec<i64>,
    doubles: Vec<f64>,
    text: Vec<u8>,
    text_ends: Vec<usize>,
}

pub(crate) struct ParquetWriter {
    file: SerializedFileWriter<Vec<u8>>,
    buffers: Vec<(Kind, Buffer)>,
    bytes: usize,
}

impl ParquetWriter {
    pub fn new(columns: &[Column]) -> Result<Self, ParquetError> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(Default::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        let mut fields = Vec::with_capacity(columns.len());
        for Column { name, kind, .. } in columns {
            let (physical, logical) = match kind {
                Kind::Boolean => (Physical::BOOLEAN, None),
                Kind::Integer => (Physical::INT64, None),
                Kind::Double => (Physical::DOUBLE, None),
                Kind::Text | Kind::Any => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
                Kind::Millis => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
                Kind::Micros => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
                Kind::Nanos => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::NANOS))),
            };
            if physical == Physical::INT64 {
                // Offsets and times rarely repeat.
                properties = properties.set_column_dictionary_enabled(ColumnPath::from(name.clone()), false);
            }
            let field = Type::primitive_type_builder(name, physical).with_repetition(Repetition::OPTIONAL);
            fields.push(Arc::new(field.with_logical_type(logical).build()?));
        }
        let schema = Type::group_type_builder("record").with_fields(fields).build()?;
        let file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties.build()))?;
        Ok(Self { file, buffers: columns.iter().map(|column| (column.kind, Buffer::default())).collect(), bytes: 0 })
    }

    /// Adds cells that fit their columns.
    pub fn add(&mut self, cells: &[Value<'_>]) {
        for ((kind, buffer), cell) in self.buffers.iter_mut().zip(cells) {
            buffer.levels.push(i16::from(*cell != Value::Null));
            self.bytes += size_of::<i16>() + if *cell == Value::Null { 0 } else { size_of::<i64>() };
            match cell {
                Value::Boolean(truth) => buffer.booleans.push(*truth),
                Value::Integer(number) => buffer.integers.push(*number),
                Value::Double(number) => buffer.doubles.push(*number),
                Value::Time(time) if *kind == Kind::Millis => buffer.integers.push(time.as_millisecond()),
                Value::Time(_) | Value::Text(_) if kind.time_unit().is_some() => {
                    buffer
                        .integers
                        .extend(cell.nanoseconds().zip(kind.time_unit()).map(|(count, unit)| (count / unit) as i64));
                }
                Value::Text(text) => {
                    buffer.text.extend_from_slice(text.as_bytes());
                    buffer.text_ends.push(buffer.text.len());
                    self.bytes += text.len();
                }
                Value::Null | Value::Time(_) | Value::Digits(_) | Value::Bytes(_) | Value::Json(_) => {}
            }
        }
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= GROUP_BYTES.max(GROUP_BYTES_PER_COLUMN * self.buffers.len())
    }

    /// Ends the row group, and returns the bytes that have not been returned yet.
    pub async fn flush(&mut self) -> Result<Vec<u8>, ParquetError> {
        if std::mem::take(&mut self.bytes) > 0 {
            // The writer of a row group cannot be kept across an await, so the columns are encoded beside it.
            let mut chunks = Vec::with_capacity(self.buffers.len());
            for (index, (_, buffer)) in self.buffers.iter_mut().enumerate() {
                let (descriptor, mut chunk) = (self.file.schema_descr().column(index), TrackedWrite::new(Vec::new()));
                let pages = Box::new(SerializedPageWriter::new(&mut chunk));
                let mut column = get_column_writer(descriptor, self.file.properties().clone(), pages);
                write_column(&mut column, std::mem::take(buffer)).await?;
                let closed = column.close()?;
                chunks.push((Bytes::from(chunk.into_inner()?), closed));
            }
            let mut group = self.file.next_row_group()?;
            chunks.into_iter().try_for_each(|(chunk, closed)| group.append_column(&chunk, closed))?;
            group.close()?;
        }
        self.file.flush()?;
        Ok(std::mem::take(self.file.inner_mut()))
    }

    /// Ends the file, and returns its last bytes.
    pub async fn finish(&mut self, footer: String) -> Result<Vec<u8>, ParquetError> {
        let mut bytes = self.flush().await?;
        self.file.append_key_value_metadata(KeyValue::new(FOOTER_KEY.to_owned(), footer));
        self.file.finish()?;
        bytes.append(self.file.inner_mut());
        Ok(bytes)
    }
}

async fn write_column(column: &mut ColumnWriter<'_>, buffer: Buffer) -> Result<(), ParquetError> {
    let (text, mut values) = (Bytes::from(buffer.text), 0..0);
    for levels in buffer.levels.chunks(STEP_CELLS) {
        values = values.end..values.end + levels.iter().filter(|level| **level == 1).count();
        let (some, levels) = (values.clone(), Some(levels));
        match column {
            ColumnWriter::BoolColumnWriter(column) => column.write_batch(&buffer.booleans[some], levels, None)?,
            ColumnWriter::Int64ColumnWriter(column) => column.write_batch(&buffer.integers[some], levels, None)?,
            ColumnWriter::DoubleColumnWriter(column) => column.write_batch(&buffer.doubles[some], levels, None)?,
            ColumnWriter::ByteArrayColumnWriter(column) => {
                let start = |index: usize| index.checked_sub(1).map_or(0, |before| buffer.text_ends[before]);
                let cells = some.map(|index| ByteArray::from(text.slice(start(index)..buffer.text_ends[index])));
                column.write_batch(&cells.collect::<Vec<_>>(), levels, None)?
            }
            _ => 0,
        };
        yield_now().await;
    }
    Ok(())
}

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
