//! Builds a response that has only the wanted records, and empty batches in place of the others.

use bytes::Bytes;
use tidemark_record::{BatchHeader, Record, Records, batch, builder, record::write_record};

/// A batch that is larger when it is decompressed is neither indexed nor thinned.
pub(super) const INFLATED_BYTES_MAX: usize = 16 << 20;
/// The bits of a batch's attributes that name its codec.
const CODEC_BITS: i16 = 7;

/// Returns the complete batches at the start of a read from `from`, up to the first whose offsets are impossible or
/// reach beyond `end`.
#[doc(hidden)]
pub fn whole_batches(mut bytes: &[u8], from: i64, end: i64) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    let mut reached = 0;
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(bytes).ok()?;
        let fits = header.base_offset >= reached && (from.max(header.base_offset)..end).contains(&header.last_offset());
        let (batch, rest) = bytes.split_at_checked(header.size_in_bytes()).filter(|_| fits)?;
        (bytes, reached) = (rest, header.next_offset());
        Some((header, batch))
    })
}

/// Whether a control batch is anything but a commit marker, whose key is the version 0 and the type 1.
pub(super) fn is_abort(header: &BatchHeader, bytes: &[u8]) -> bool {
    let first = Records::new(&bytes[batch::HEADER_LEN..], header.records_count).next();
    !matches!(first, Some(Ok(record)) if record.key == Some(&[0, 0, 0, 1]))
}

/// The batches of a response so far.
#[doc(hidden)]
pub struct Thinned {
    out: Vec<u8>,
    bytes_max: usize,
    /// The offset up to which everything is in the response or skipped.
    pub position: i64,
    /// The first of the skipped offsets before the position, and the leader epoch of the last.
    skipped: Option<(i64, i32)>,
}

impl Thinned {
    pub fn new(position: i64, bytes_max: usize) -> Self {
        Self { out: Vec::new(), bytes_max, position, skipped: None }
    }

    /// Passes offsets that have no wanted record. `epoch` is that of the last.
    pub fn skip_to(&mut self, end: i64, epoch: i32) {
        if end > self.position {
            self.skipped = Some((self.skipped.map_or(self.position, |(first, _)| first), epoch));
            self.position = end;
        }
    }

    /// Passes the next batch.
    pub fn skip(&mut self, header: &BatchHeader) {
        if header.base_offset > self.position {
            // Unused offsets stay unused, because they may be a gap.
            self.write_skipped();
            self.position = header.base_offset;
        }
        self.skip_to(header.next_offset(), header.partition_leader_epoch);
    }

    /// Adds the next batch. Returns false if there is no room for it, which there always is for the first.
    pub fn add(&mut self, header: &BatchHeader, bytes: &[u8], is_wanted: impl FnMut(&Record<'_>) -> bool) -> bool {
        self.keep(header, thin(header, bytes, is_wanted).as_deref().unwrap_or(bytes))
    }

    /// Like [`Self::add`], with the bytes that stand for the batch.
    pub fn keep(&mut self, header: &BatchHeader, kept: &[u8]) -> bool {
        if self.out.len() + kept.len() > self.bytes_max && (self.skipped.is_some() || !self.out.is_empty()) {
            return false;
        } else if kept.is_empty() {
            self.skip(header);
        } else {
            self.write_skipped();
            self.out.extend_from_slice(kept);
            self.position = header.next_offset();
        }
        true
    }

    fn write_skipped(&mut self) {
        let Some((first, partition_leader_epoch)) = self.skipped.take() else { return };
        for base_offset in (first..self.position).step_by(i32::MAX as usize) {
            let last_offset_delta = i32::try_from(self.position - base_offset).unwrap_or(i32::MAX) - 1;
            let header = BatchHeader { base_offset, last_offset_delta, partition_leader_epoch, ..BatchHeader::EMPTY };
            self.out.extend_from_slice(&builder::sealed(header, &[]));
        }
    }

    pub fn finish(mut self) -> Bytes {
        self.write_skipped();
        self.out.into()
    }
}

/// Returns a batch of the wanted records, or no bytes if there is none. `None` keeps the batch as it is, so that the
/// reader also sees any damage.
fn thin(header: &BatchHeader, bytes: &[u8], mut is_wanted: impl FnMut(&Record<'_>) -> bool) -> Option<Bytes> {
    batch::verify(bytes).ok()?;
    if header.is_control() {
        return (!is_abort(header, bytes)).then(Bytes::new);
    }

    let mut kept = BatchHeader { records_count: 0, ..*header };
    let mut payload = Vec::new();
    for record in Records::new(&builder::inflated(header, bytes, INFLATED_BYTES_MAX).ok()?, header.records_count) {
        let record = record.ok()?;
        if is_wanted(&record) {
            let headers: Vec<_> = record.headers().map(|header| (header.name, header.value)).collect();
            write_record(
                &mut payload,
                record.offset_delta,
                record.timestamp_delta,
                record.key,
                record.value,
                headers.into_iter(),
            );
            kept.records_count += 1;
            if batch::HEADER_LEN + payload.len() >= bytes.len() {
                return None;
            }
        }
    }
    kept.attributes.0 &= !CODEC_BITS;
    Some(if payload.is_empty() { Bytes::new() } else { builder::sealed(kept, &payload) })
}
