//! Rejects, once, a batch from an unknown producer that does not start at sequence 0.
//!
//! Kafka accepts such a batch, because the producer's state may have expired. However, the previous leader may just
//! have rejected the producer's first batch, and librdkafka treats an acknowledgement as covering all earlier batches.
//! One rejection gives the first batch time to arrive.

use std::collections::HashSet;

use tidemark_record::BatchHeader;

/// The maximum number of remembered batches. At the limit the set is cleared and the batch is accepted, so that many
/// producers cannot evict each other forever.
const REMEMBERED_MAX: usize = 1000;

/// The producer id, epoch and base sequence of each rejected batch.
#[derive(Debug, Default)]
pub struct UnknownProducers(HashSet<(i64, i16, i32)>);

impl UnknownProducers {
    /// Whether to reject this batch so that the producer retries it.
    pub fn rejects_once(&mut self, header: &BatchHeader) -> bool {
        if self.0.remove(&(header.producer_id, header.producer_epoch, header.base_sequence)) {
            return false;
        }
        if self.0.len() >= REMEMBERED_MAX {
            self.0.clear();
            return false;
        }
        self.0.insert((header.producer_id, header.producer_epoch, header.base_sequence))
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use super::*;

    #[test]
    fn each_batch_is_rejected_once_unless_the_set_overflows() {
        let header = |sequence| {
            let mut builder = BatchBuilder::new().producer(7, 0, sequence);
            builder.append_plain(0, None, Some(b"value"));
            BatchHeader::parse(&builder.build().unwrap()).unwrap()
        };
        let mut unknown_producers = UnknownProducers::default();
        assert!(unknown_producers.rejects_once(&header(5)) && unknown_producers.rejects_once(&header(6)));
        assert!(!unknown_producers.rejects_once(&header(5)) && !unknown_producers.rejects_once(&header(6)));
        let crowd = (0..).take_while(|sequence| unknown_producers.rejects_once(&header(*sequence)));
        assert_eq!(crowd.count(), REMEMBERED_MAX);
    }
}
