//! Builds batches from the records that match a query.

use std::sync::Arc;

use tidemark_client::{Client, Fetched};
use tidemark_query::{Decoder, Query, RecordFilter, SchemaLocation, SchemaSource};
use tidemark_record::dedup::STAMP_HEADER;
use tokio::task::yield_now;

use super::batches::{OutgoingBatch, Output};

/// The bytes of records after which other tasks may run.
const STEP_BYTES: usize = 256 << 10;
/// The bytes of matching records after which the rest of a response is fetched again. Columns can be larger than a record.
const TAKEN_BYTES_MAX: usize = 8 << 20;

/// Which records are copied, and with which values.
#[derive(Debug, Clone, Default)]
pub struct CopyFilter {
    /// The condition and the columns. Only a route takes a summary, or `UNNEST` in the columns.
    pub query: Arc<Query>,
    /// Where the schemas of Avro records are. A topic is read at the source.
    pub schemas: Option<SchemaLocation>,
}

impl CopyFilter {
    /// `source` reads the schemas. A `*` in the name of their topic stands for the topic of the record.
    pub(crate) fn schemas(&self, source: &Client) -> Option<SchemaSource> {
        self.schemas.as_ref().and_then(|schemas| schemas.open(source, "*").ok())
    }

    pub(crate) fn open(&self, source: &Client) -> RecordFilter {
        let schemas = self.schemas(source);
        RecordFilter::for_copying(
            self.query.clone(),
            Decoder::for_query(&self.query, source, schemas).map(Decoder::following),
        )
    }
}

/// The batches for a part of a response.
pub(super) struct Prepared {
    pub batches: Vec<OutgoingBatch>,
    /// The source offset after that part.
    pub next_offset: i64,
}

/// Returns batches with the matching records. An error completes the sentence "source: …".
pub(super) async fn prepare(
    filter: &mut RecordFilter,
    fetched: &Fetched,
    bytes_max: usize,
) -> Result<Prepared, String> {
    let (mut output, mut sources) = (Output::new(bytes_max), fetched.batches());
    let (mut work, mut taken, mut next_offset) = (0, 0, fetched.next_offset);
    for (index, record) in fetched.records().enumerate() {
        let record = record.map_err(|error| error.to_string())?;
        if taken > TAKEN_BYTES_MAX {
            next_offset = record.offset;
            break;
        }
        work += 64 + record.value.as_ref().map_or(0, bytes::Bytes::len);
        if work > STEP_BYTES {
            work = 0;
            yield_now().await;
        }
        let (offset, matching) = (record.offset, filter.apply(&fetched.topic, fetched.partition, record).await);
        // The records before one that must wait are copied first.
        if matching.is_err() && index > 0 {
            next_offset = offset;
            break;
        }
        let Some(record) = matching.map_err(|error| error.to_string())? else { continue };
        sources = &sources[sources.partition_point(|batch| batch.header.last_offset() < record.offset)..];
        let source = sources.first().ok_or("a record lies beyond its batch")?;
        // The stamp of an idempotent write counts its producer's records, and some of them are left out here.
        let headers = record.headers.iter().filter(|header| header.name != STAMP_HEADER);
        let headers = headers.map(|header| (&*header.name, header.value.as_deref())).collect();
        let content = (record.key.as_deref(), record.value.as_deref(), headers);
        taken += output
            .append(&source.header, (record.offset, record.timestamp_ms), content)
            .map_err(|error| error.to_string())?;
    }
    Ok(Prepared { batches: output.finish().map_err(|error| error.to_string())?, next_offset })
}
