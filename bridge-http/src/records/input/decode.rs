//! Decodes one item, which is a request body or one element of a bulk upload.

use bytes::Bytes;
use tidemark_client::{Header, ProducerRecord};
use tidemark_record::dedup::STAMP_HEADER;

use super::{Syntax, cloud_events, envelope};
use crate::http::error::{Kind, Problem};

/// The meaning of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ItemFormat {
    /// The item is the record's value.
    Value,
    /// The item describes the whole record.
    Envelope(Syntax),
    /// The item is a CloudEvent in JSON, and is stored as the value.
    CloudEvent,
}

/// A decoded record.
#[derive(Debug)]
pub(crate) struct Input {
    pub(crate) record: ProducerRecord,
    /// The bytes that the client sent for it.
    item: Bytes,
    /// `source` and `id` of a CloudEvent, which identify it across retries.
    pub(crate) event: Option<(String, String)>,
}

impl Input {
    /// Completes `record`, which has the fields from the request's headers. The caller has validated JSON items.
    ///
    /// # Errors
    /// The envelope is invalid, or the record has the reserved header.
    pub(crate) fn decode(format: ItemFormat, mut record: ProducerRecord, item: Bytes) -> Result<Self, Problem> {
        let mut event = None;
        match format {
            ItemFormat::Envelope(syntax) => envelope::read(&mut record, syntax, &item)?,
            ItemFormat::Value => record.value = Some(item.clone()),
            ItemFormat::CloudEvent => {
                event = cloud_events::from_json(&mut record, &item);
                record.value = Some(item.clone());
            }
        }
        if record.headers.iter().any(|header| header.name == STAMP_HEADER) {
            return Err(Problem::new(Kind::Unprocessable, format!("the record header {STAMP_HEADER} is reserved")));
        }
        Ok(Self { record, item, event })
    }

    /// A checksum of the key and the item. HTTP headers such as a trace id may differ between retries.
    pub(crate) fn fingerprint(&self) -> u32 {
        let key = self.record.key.as_deref();
        let mut checksum = flate2::Crc::new();
        checksum.update(&key.map_or(u64::MAX, |key| key.len() as u64).to_be_bytes());
        checksum.update(key.unwrap_or_default());
        checksum.update(&[u8::from(self.record.value.is_some())]);
        checksum.update(&self.item);
        checksum.sum()
    }

    /// The approximate memory of the record.
    pub(crate) fn bytes(&self) -> usize {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers =
            self.record.headers.iter().map(|header| size_of::<Header>() + header.name.len() + len(&header.value));
        self.item.len() + len(&self.record.key) + headers.sum::<usize>()
    }
}

/// Adds the record header `content-type`, unless the record has one.
pub(crate) fn set_content_type(record: &mut ProducerRecord, content_type: impl Into<Bytes>) {
    const NAME: &str = "content-type";
    if !record.headers.iter().any(|header| header.name == NAME) {
        record.headers.insert(0, Header { name: NAME.into(), value: Some(content_type.into()) });
    }
}
