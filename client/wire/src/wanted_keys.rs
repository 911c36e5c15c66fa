//! A tagged field of Fetch, with which a reader says that it wants only the records with certain keys.
//!
//! The response is what compaction could have left: a batch may lack other records, and an empty batch stands for any
//! number of them. A broker may also send more, and one that does not know the field sends everything. The reader
//! therefore still checks each record.

use bytes::Bytes;
use tidemark_record::{
    Record,
    fields::{FieldReader, FieldWriter},
};

/// The tag of the field in the request.
pub const TAG: i32 = 10_004;
/// The most keys of one reader.
pub const KEYS_MAX: usize = 256;
/// The value of this header counts as a second key, because MQTT's rules can give a message any key.
const NAME_HEADER: &[u8] = b"mqtt-topic";
const VERSION: u8 = 0;
const BYTES_MAX: usize = 64 << 10;

/// Some keys. One that ends with a slash also stands for all that begin with it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedKeys {
    keys: Vec<Vec<u8>>,
    /// Asks the broker to index the records from the fetch offset on as they arrive, for a reader that will return.
    pub indexes_ahead: bool,
}

/// Returns the one or two keys under which a record is found.
pub fn keys_of<'a>(record: &Record<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let name = record.headers().find(|header| header.name == NAME_HEADER).and_then(|header| header.value);
    record.key.into_iter().chain(name.filter(|name| Some(*name) != record.key))
}

/// Returns a key's beginnings that end with a slash, shortest first.
pub fn prefixes(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..key.len()).filter(|at| key[*at] == b'/').map(|at| &key[..=at])
}

impl WantedKeys {
    /// Returns `None` for more than [`KEYS_MAX`] keys or more than 64 KiB.
    pub fn new(keys: impl IntoIterator<Item = impl Into<Vec<u8>>>) -> Option<Self> {
        let mut keys: Vec<_> = keys.into_iter().take(KEYS_MAX + 1).map(Into::into).collect();
        let fits = keys.len() <= KEYS_MAX && keys.iter().map(Vec::len).sum::<usize>() <= BYTES_MAX;
        keys.sort_unstable();
        keys.dedup_by(|later, earlier| covers(earlier, later));
        fits.then_some(Self { keys, indexes_ahead: false })
    }

    /// Returns the keys, without those that another one stands for.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(Vec::as_slice)
    }

    /// Whether a record is wanted.
    pub fn includes(&self, record: &Record<'_>) -> bool {
        keys_of(record).any(|key| {
            let up_to_key = &self.keys[..self.keys.partition_point(|own| own.as_slice() <= key)];
            up_to_key.last().is_some_and(|own| covers(own, key))
        })
    }

    /// Returns the value of the field.
    pub fn encode(&self) -> Bytes {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.flag(self.indexes_ahead);
        out.uint(self.keys.len() as u32);
        self.keys().for_each(|key| out.blob(key));
        out.finish().into()
    }

    /// Returns `None` for a field that is malformed, too large, or of a later version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(bytes.strip_prefix(&[VERSION]).filter(|rest| rest.len() <= 2 * BYTES_MAX)?);
        let (indexes_ahead, count) = (fields.flag()?, fields.uint()?);
        let keys = (0..count).map(|_| fields.blob()).collect::<Option<Vec<_>>>()?;
        Some(Self { indexes_ahead, ..Self::new(keys)? })
    }
}

fn covers(wanted: &[u8], key: &[u8]) -> bool {
    if wanted.ends_with(b"/") { key.starts_with(wanted) } else { key == wanted }
}
