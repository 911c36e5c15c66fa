//! Keeps one copy of a large value, however many callers read it from the log one after the other.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use tidemark_system::{Mutex, memory};

use crate::{FREE_BYTES, MemoryBudget, OutOfMemory, Reservation};

/// The values above 64 KiB that somebody holds, by their offset and their size.
#[doc(hidden)]
pub struct SharedValues {
    budget: MemoryBudget,
    held: Mutex<BTreeMap<(i64, usize), Weak<Value>>>,
}

struct Value {
    bytes: Box<[u8]>,
    _memory: Reservation,
}

struct Holder(Arc<Value>);

impl AsRef<[u8]> for Holder {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl SharedValues {
    /// Charges the values to `budget` until their last holder has dropped them.
    pub fn new(budget: MemoryBudget) -> Self {
        Self { budget, held: Mutex::default() }
    }

    /// Whether a value of this size is shared.
    pub fn covers(bytes: usize) -> bool {
        bytes > FREE_BYTES
    }

    /// Whether the values take more than half of their budget.
    pub fn is_scarce(&self) -> bool {
        self.budget.is_scarce()
    }

    /// Returns a copy of the value at an offset. The budget may be exceeded while the process has ample memory, so that
    /// callers that do not read hold up nobody.
    ///
    /// # Errors
    /// The budget is used up and memory is scarce, and the caller `may_wait`.
    pub fn copy(&self, offset: i64, value: &[u8], may_wait: bool) -> Result<Bytes, OutOfMemory> {
        if !Self::covers(value.len()) {
            return Ok(Bytes::copy_from_slice(value));
        }
        let (mut held, key) = (self.held.lock(), (offset, value.len()));
        if let Some(known) = held.get(&key).and_then(Weak::upgrade).filter(|known| *known.bytes == *value) {
            return Ok(Bytes::from_owner(Holder(known)));
        }
        let mut reservation = Reservation::default();
        if reservation.resize(&self.budget, value.len()).is_err() && may_wait && memory::is_scarce() {
            return Err(OutOfMemory);
        }
        let value = Arc::new(Value { bytes: value.into(), _memory: reservation });
        held.retain(|_, other| other.strong_count() > 0);
        held.insert(key, Arc::downgrade(&value));
        Ok(Bytes::from_owner(Holder(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_are_held_and_charged_once() {
        let values = SharedValues::new(MemoryBudget::new(1_000_000));
        let [first, second] = [0; 2].map(|_| values.copy(7, &[1; 400_000], true).unwrap());
        assert!(first.as_ptr() == second.as_ptr() && !values.is_scarce());
        let of_another_partition = values.copy(7, &[2; 400_000], true).unwrap();
        assert!(of_another_partition[0] == 2 && values.is_scarce());
        drop(first);
        assert!(values.is_scarce());
        drop(second);
        assert!(!values.is_scarce());
    }
}
