//! The results of a read, and their form on the link.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemark_client::{Header, Missed, Record};
use tidemark_record::{FieldReader, fields::FieldWriter};

use crate::failure::Failure;

const JSON: u8 = 0;
const RECORD: u8 = 1;
const PIECE: u8 = 2;

#[derive(Debug, Serialize, Deserialize)]
pub enum Item {
    /// A record or a row, with its partition.
    #[serde(skip)]
    Record(i32, Record),
    /// The next bytes of a table.
    #[serde(skip)]
    Piece(Bytes),
    /// A sentence for stderr.
    Note(String),
    /// A sentence about records that cannot be read, and whether the output is incomplete because of them.
    Missed(String, bool),
    /// The most records that will follow.
    Total(u64),
    /// How many offsets have been read, of how many.
    Progress(u64, u64),
    /// How many records have been read to choose the columns.
    Sampled(u64),
    /// Nothing may follow for a while.
    Pause,
    /// The counts of a complete table.
    Counts(Vec<(String, u64)>),
    /// The last item on the link, with the cause of a failure.
    End(Option<String>),
}

/// Takes the items of a read.
pub trait Sink: Send {
    fn put(&mut self, item: Item) -> BoxFuture<'_, Result<(), Failure>>;
}

impl dyn Sink + '_ {
    pub(super) async fn notes(&mut self, notes: Vec<String>) -> Result<(), Failure> {
        for note in notes {
            self.put(Item::Note(note)).await?;
        }
        Ok(())
    }
}

impl Item {
    pub fn missed(missed: &Missed) -> Self {
        Self::Missed(missed.to_string(), !missed.precedes_first_record())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (partition, record) = match self {
            Self::Record(partition, record) => (partition, record),
            Self::Piece(bytes) => return [&[PIECE], &bytes[..]].concat(),
            other => return [vec![JSON], serde_json::to_vec(other).unwrap_or_default()].concat(),
        };
        let optional = |out: &mut FieldWriter, bytes: &Option<Bytes>| {
            out.flag(bytes.is_some());
            bytes.iter().for_each(|bytes| out.blob(bytes));
        };
        let mut out = FieldWriter::default();
        out.byte(RECORD);
        out.int(*partition);
        [record.offset, record.timestamp_ms].into_iter().for_each(|number| out.long(number));
        [&record.key, &record.value].into_iter().for_each(|bytes| optional(&mut out, bytes));
        out.list(&record.headers, |out, header| {
            out.blob(&header.name);
            optional(out, &header.value);
        });
        out.finish()
    }

    /// Texts lose their control characters, because an edge may be stolen.
    pub(super) fn decode(frame: &Bytes) -> Option<Self> {
        let fields = &mut FieldReader::new(frame);
        let optional = |fields: &mut FieldReader<'_>| {
            if fields.flag()? { fields.blob().map(|bytes| Some(frame.slice_ref(bytes))) } else { Some(None) }
        };
        let mut item = match fields.byte()? {
            JSON => serde_json::from_slice(fields.rest()).ok()?,
            PIECE => Self::Piece(frame.slice(1..)),
            RECORD => {
                let (partition, offset, timestamp_ms, key, value) =
                    (fields.int()?, fields.long()?, fields.long()?, optional(fields)?, optional(fields)?);
                let headers = fields.list(5, |fields| {
                    Some(Header { name: frame.slice_ref(fields.blob()?), value: optional(fields)? })
                })?;
                Self::Record(partition, Record { offset, timestamp_ms, key, value, headers })
            }
            _ => return None,
        };
        if let Self::Note(text) | Self::Missed(text, _) | Self::End(Some(text)) = &mut item {
            *text = text.replace(char::is_control, "?");
        }
        Some(item)
    }
}
