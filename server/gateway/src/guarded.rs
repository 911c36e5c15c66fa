//! Values that were read once for all callers, and that each caller opens with its own permissions and quota.

use bytes::Bytes;
use tidemark_client::{Record, Traffic};

use crate::{Access, OutOfMemory, Permission, SharedValues};

/// A record whose key and headers show who wants it.
pub struct GuardedRecord<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition.
    pub partition: i32,
    /// The record without its value.
    pub record: Record,
    value: Option<Bytes>,
}

/// The value of a record.
pub struct Guarded {
    topic: Box<str>,
    value: Bytes,
}

/// Why a caller does not get a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withheld {
    /// It lacks Read on the topic.
    Denied,
    /// It must wait until [`Access::paused_until`].
    Paused,
}

impl<'a> GuardedRecord<'a> {
    /// Takes the value out of a record.
    pub fn new(topic: &'a str, partition: i32, mut record: Record) -> Self {
        Self { value: record.value.take(), topic, partition, record }
    }

    /// Shows the value to a protocol that selects by it or converts it. The protocol then checks Read and charges
    /// the quota for each caller to which it sends the result.
    pub fn unguarded(&self) -> Option<&[u8]> {
        self.value.as_deref()
    }

    /// Copies the value, because a slice would keep a whole response in memory. A null value is empty.
    pub fn value(&self) -> Guarded {
        Guarded::new(self.topic, Bytes::copy_from_slice(self.value.as_deref().unwrap_or_default()))
    }

    /// Like [`Self::value`], but a large value is copied only if nobody holds it yet.
    ///
    /// # Errors
    /// See [`SharedValues::copy`].
    #[doc(hidden)]
    pub fn shared_value(&self, values: &SharedValues, may_wait: bool) -> Result<Guarded, OutOfMemory> {
        let value = values.copy(self.record.offset, self.value.as_deref().unwrap_or_default(), may_wait)?;
        Ok(Guarded::new(self.topic, value))
    }
}

impl Guarded {
    /// Keeps a value from those who may not read `topic`.
    pub fn new(topic: &str, value: Bytes) -> Self {
        Self { topic: topic.into(), value }
    }

    /// Returns the size of the value in bytes.
    pub fn size(&self) -> usize {
        self.value.len()
    }
}

impl Access {
    /// Returns a value that is sent to the caller now, and charges it with `overhead` further bytes.
    ///
    /// # Errors
    /// See [`Withheld`].
    pub fn open<'a>(&self, guarded: &'a Guarded, overhead: usize) -> Result<&'a Bytes, Withheld> {
        if !self.may(Permission::Read(&guarded.topic)) {
            return Err(Withheld::Denied);
        }
        self.open_granted(guarded, overhead)
    }

    /// Like [`Self::open`], for one message that a permission of the protocol's own allows.
    ///
    /// # Errors
    /// [`Withheld::Paused`].
    pub fn open_granted<'a>(&self, guarded: &'a Guarded, overhead: usize) -> Result<&'a Bytes, Withheld> {
        if self.paused_until(Traffic::Fetch).is_some() {
            return Err(Withheld::Paused);
        }
        self.charge(Traffic::Fetch, overhead + guarded.size());
        Ok(&guarded.value)
    }
}
