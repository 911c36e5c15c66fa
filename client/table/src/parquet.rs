//! Writes rows as Parquet, one row group at a time. A column can be added at any time: the footer lists the columns, and
//! the earlier row groups get chunks of nulls just before it.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use parquet::{
    basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical},
    column::writer::{ColumnWriter, get_column_writer},
    data_type::ByteArray,
    errors::ParquetError,
    file::{
        metadata::{
            ColumnChunkMetaData, FileMetaData, KeyValue, ParquetMetaData, ParquetMetaDataWriter, RowGroupMetaData,
        },
        properties::{EnabledStatistics, WriterProperties},
        writer::{SerializedPageWriter, TrackedWrite},
    },
    schema::types::{ColumnPath, SchemaDescPtr, SchemaDescriptor, Type},
};
use tidemark_query::Value;
use tokio::task::yield_now;

use crate::{ExportError, columns::Column, footer::FOOTER_KEY, kind::Kind};

const MAGIC: &[u8] = b"PAR1";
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

impl Buffer {
    fn of_nulls(rows: usize) -> Self {
        Self { levels: vec![0; rows], ..Self::default() }
    }
}

/// A column with the cells of the current row group.
struct Field {
    name: String,
    kind: Kind,
    id: Option<i32>,
    buffer: Buffer,
    /// Its chunks in the last of the finished row groups.
    chunks: Vec<ColumnChunkMetaData>,
}

pub(crate) struct ParquetWriter {
    fields: Vec<Field>,
    /// The rows of each finished row group, and of the current one.
    groups: Vec<usize>,
    rows: usize,
    bytes: usize,
    /// The bytes that have not been returned yet, and the size of those before them.
    out: Vec<u8>,
    returned_bytes: usize,
}

impl ParquetWriter {
    pub fn new(columns: &[Column]) -> Self {
        let mut writer =
            Self { fields: Vec::new(), groups: Vec::new(), rows: 0, bytes: 0, out: MAGIC.to_vec(), returned_bytes: 0 };
        writer.set_columns(columns);
        writer
    }

    /// The columns must include all earlier ones, with their types.
    pub fn set_columns(&mut self, columns: &[Column]) {
        self.set_fields(columns.iter().map(|column| (column.name.as_str(), column.kind, None)));
    }

    /// Like [`Self::set_columns`], for names with their types and field ids.
    pub fn set_fields<'a>(&mut self, fields: impl Iterator<Item = (&'a str, Kind, Option<i32>)>) {
        let mut known: HashMap<_, _> = self.fields.drain(..).map(|field| (field.name.clone(), field)).collect();
        for (name, kind, id) in fields {
            self.fields.push(known.remove(name).unwrap_or_else(|| {
                self.bytes += self.rows * size_of::<i16>();
                Field { name: name.to_owned(), kind, id, buffer: Buffer::of_nulls(self.rows), chunks: Vec::new() }
            }));
        }
    }

    /// Adds cells that fit their columns.
    pub fn add(&mut self, cells: &[Value<'_>]) {
        self.rows += 1;
        for (Field { kind, buffer, .. }, cell) in self.fields.iter_mut().zip(cells) {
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
        self.bytes >= GROUP_BYTES.max(GROUP_BYTES_PER_COLUMN * self.fields.len())
    }

    /// Ends the row group, and returns the bytes that have not been returned yet.
    pub async fn flush(&mut self) -> Result<Vec<u8>, ParquetError> {
        if self.rows > 0 {
            let schema = self.schema()?;
            let properties = self.properties();
            for index in 0..self.fields.len() {
                let buffer = std::mem::take(&mut self.fields[index].buffer);
                let chunk = self.write_chunk((&schema, &properties, index), buffer).await?;
                self.fields[index].chunks.push(chunk);
            }
            self.groups.push(std::mem::take(&mut self.rows));
            self.bytes = 0;
        }
        self.returned_bytes += self.out.len();
        Ok(std::mem::take(&mut self.out))
    }

    /// Ends the file, and returns its last bytes.
    pub async fn finish(&mut self, footer: String) -> Result<Vec<u8>, ParquetError> {
        let mut bytes = self.flush().await?;
        // Spark places a row group by its first column, so that must be one of those that it was written with.
        let oldest = self.fields.iter().position(|field| field.chunks.len() == self.groups.len()).unwrap_or(0);
        self.fields[..=oldest].rotate_right(1);
        let schema = self.schema()?;
        let properties = self.properties();
        let mut groups = Vec::with_capacity(self.groups.len());
        while let Some(rows) = self.groups.pop() {
            let mut chunks = Vec::with_capacity(self.fields.len());
            for index in 0..self.fields.len() {
                chunks.push(match self.fields[index].chunks.pop() {
                    Some(chunk) => chunk,
                    None => self.write_chunk((&schema, &properties, index), Buffer::of_nulls(rows)).await?,
                });
            }
            let group = RowGroupMetaData::builder(schema.clone())
                .set_num_rows(rows as i64)
                .set_total_byte_size(chunks.iter().map(ColumnChunkMetaData::uncompressed_size).sum())
                .set_file_offset(chunks[0].byte_range().0 as i64);
            groups.push(group.set_column_metadata(chunks).build()?);
        }
        groups.reverse();
        let rows = groups.iter().map(RowGroupMetaData::num_rows).sum();
        let entries = vec![KeyValue::new(FOOTER_KEY.to_owned(), footer)];
        let file = FileMetaData::new(1, rows, Some(properties.created_by().to_owned()), Some(entries), schema, None);
        bytes.append(&mut self.out);
        ParquetMetaDataWriter::new(&mut bytes, &ParquetMetaData::new(file, groups)).finish()?;
        Ok(bytes)
    }

    async fn write_chunk(
        &mut self,
        (schema, properties, index): (&SchemaDescPtr, &Arc<WriterProperties>, usize),
        buffer: Buffer,
    ) -> Result<ColumnChunkMetaData, ParquetError> {
        let mut chunk = TrackedWrite::new(Vec::new());
        let mut column = get_column_writer(
            schema.column(index),
            properties.clone(),
            Box::new(SerializedPageWriter::new(&mut chunk)),
        );
        write_column(&mut column, buffer).await?;
        let written = column.close()?.metadata;
        let start = (self.returned_bytes + self.out.len()) as i64;
        self.out.extend(chunk.into_inner()?);
        let data = written.data_page_offset();
        let dictionary = written.dictionary_page_offset();
        written
            .into_builder()
            .set_data_page_offset(start + data)
            .set_dictionary_page_offset(dictionary.map(|own| start + own))
            .build()
    }

    fn schema(&self) -> Result<SchemaDescPtr, ParquetError> {
        let typed = |Field { name, kind, id, .. }: &Field| {
            let (physical, logical) = types_of(*kind);
            let field = Type::primitive_type_builder(name, physical).with_repetition(Repetition::OPTIONAL);
            field.with_logical_type(logical).with_id(*id).build().map(Arc::new)
        };
        let fields = self.fields.iter().map(typed).collect::<Result<_, _>>()?;
        Ok(Arc::new(SchemaDescriptor::new(Arc::new(Type::group_type_builder("record").with_fields(fields).build()?))))
    }

    fn properties(&self) -> Arc<WriterProperties> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(Default::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        // Offsets and times rarely repeat.
        for field in self.fields.iter().filter(|field| types_of(field.kind).0 == Physical::INT64) {
            properties = properties.set_column_dictionary_enabled(ColumnPath::from(field.name.clone()), false);
        }
        Arc::new(properties.build())
    }
}

fn types_of(kind: Kind) -> (Physical, Option<LogicalType>) {
    match kind {
        Kind::Boolean => (Physical::BOOLEAN, None),
        Kind::Integer | Kind::Count => (Physical::INT64, None),
        Kind::Double => (Physical::DOUBLE, None),
        Kind::Text | Kind::Any => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Kind::Millis => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
        Kind::Micros => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        Kind::Nanos => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::NANOS))),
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
