//! One partition of a source or of its copy, read with the offsets of the source.

use std::{ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use tidemark_client::{
    Client, Isolation, ReadError, Stored, admin::BatchDigest, cluster::TopicMetadata, wire::batch_digest::THINNED_END,
};
use tidemark_record::batch::BatchHeader;

use crate::lookup::{fetch_at, readable_offsets};

/// A partition whose offsets are higher by `shift` than those that its methods take and return.
#[derive(Clone, Copy)]
pub(crate) struct LogView<'a> {
    pub client: &'a Client,
    pub topic: &'a Arc<TopicMetadata>,
    pub partition: i32,
    pub shift: i64,
}

impl<'a> LogView<'a> {
    pub fn new(client: &'a Client, topic: &'a Arc<TopicMetadata>, partition: i32) -> Self {
        Self { client, topic, partition, shift: 0 }
    }

    pub fn shifted(self, shift: i64) -> Self {
        Self { shift, ..self }
    }

    pub async fn offsets(self, isolation: Isolation) -> Result<Range<i64>, ReadError> {
        let own = readable_offsets(self.client, &self.topic.name, self.partition, isolation).await?;
        Ok(own.start - self.shift..own.end - self.shift)
    }

    pub async fn digest(self, offsets: Range<i64>) -> Result<BatchDigest, ReadError> {
        self.client.digest_shifted_batches(self.topic, self.partition, offsets, self.shift).await
    }

    /// Returns the offset below which a full disk may have removed single records.
    pub async fn thinned_end(self) -> Result<i64, ReadError> {
        Ok(self.shifted(0).digest(THINNED_END).await?.next_offset - self.shift)
    }

    /// Fetches the batch at or after an offset, and further ones up to `bytes_max`.
    pub async fn fetch(self, offset: i64, bytes_max: i32) -> Result<Stored, ReadError> {
        Ok(moved(fetch_at(self.client, self.topic, self.partition, offset + self.shift, bytes_max).await?, -self.shift))
    }

    /// Returns the header of the batch at or after an offset.
    pub async fn next_header(self, offset: i64) -> Result<Option<BatchHeader>, ReadError> {
        Ok(self.fetch(offset, 1).await?.headers.first().copied())
    }

    /// Returns the header of the batch that spans an offset.
    pub async fn header_at(self, offset: i64) -> Result<Option<BatchHeader>, ReadError> {
        Ok(self.next_header(offset).await?.filter(|header| header.base_offset <= offset))
    }

    /// Finds the first batch that differs between this source and its copy, and says what differs. Both brokers digest the
    /// same offsets, and a range whose digests differ is halved until one batch is left.
    pub async fn first_difference(
        self,
        copy: Self,
        offsets: Range<i64>,
        progress: &(dyn Fn(i64) + Sync),
    ) -> Result<Option<(i64, String)>, ReadError> {
        // Everything before `from` is equal. If `suspect_end` is beyond it, a difference lies between the two.
        let (mut from, mut suspect_end) = (offsets.start, offsets.start);
        while from < offsets.end {
            progress(from);
            let to = if suspect_end > from { from + (suspect_end - from + 1) / 2 } else { offsets.end };
            let (source, copy) = tokio::try_join!(self.digest(from..to), copy.digest(from..to))?;
            if let Some((_, side)) = [(&source, "source"), (&copy, "copy")].iter().find(|one| one.0.next_offset <= from)
            {
                return Ok(Some((from, format!("the {side}'s log is damaged here"))));
            }
            if source == copy {
                from = source.next_offset;
            } else if to - from == 1 {
                return Ok(Some(describe(from, &source, &copy)));
            } else {
                suspect_end = source.next_offset.max(copy.next_offset).min(to);
            }
        }
        Ok(None)
    }
}

/// Describes the difference between the batches that end at `last_offset`.
fn describe(last_offset: i64, source: &BatchDigest, copy: &BatchDigest) -> (i64, String) {
    let (offset, what) = match (source.base_offset, copy.base_offset) {
        (Some(source), Some(copy)) => (source.min(copy), "the bytes of the batch differ"),
        (Some(source), None) => (source, "the source's batch is missing in the copy"),
        (None, copy) => (copy.unwrap_or(last_offset), "the copy has a batch that the source does not have"),
    };
    (offset, what.to_owned())
}

/// Splits whole batches.
pub(crate) fn split_batches(records: &Bytes) -> impl Iterator<Item = (BatchHeader, Bytes)> + use<> {
    let mut rest = records.clone();
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(&rest).ok()?;
        Some((header, rest.split_to(header.size_in_bytes().min(rest.len()))))
    })
}

/// Writes a batch with another base offset, which its checksum does not cover.
pub(crate) fn write_at(out: &mut BytesMut, base_offset: i64, batch: &[u8]) {
    out.extend_from_slice(&base_offset.to_be_bytes());
    out.extend_from_slice(batch.get(size_of::<i64>()..).unwrap_or_default());
}

/// Adds a number to all offsets in the result of a fetch.
pub(crate) fn moved(mut stored: Stored, by: i64) -> Stored {
    if by != 0 {
        let mut records = BytesMut::with_capacity(stored.records.len());
        for (header, (_, batch)) in stored.headers.iter_mut().zip(split_batches(&stored.records)) {
            header.base_offset = header.base_offset.saturating_add(by);
            write_at(&mut records, header.base_offset, &batch);
        }
        stored.records = records.freeze();
        stored.high_watermark = stored.high_watermark.saturating_add(by);
        stored.log_start_offset = stored.log_start_offset.saturating_add(by);
    }
    stored
}
