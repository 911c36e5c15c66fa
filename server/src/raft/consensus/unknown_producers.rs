//! Batches of producers that a leader's log does not know and that do not begin at sequence 0. Kafka takes them: the producer may have
//! been silent for too long. But its first batch may also be on its way back from the broker that led before, and librdkafka takes the
//! acknowledgement of a later one for all that came before. So each is sent back once: by then the first has come. Not here: what a
//! log knows of its producers.

use std::collections::HashSet;

use tidemark_record::BatchHeader;

/// So many are remembered. With one more all are forgotten, and that one is taken: a crowd must not send itself back for ever.
const REMEMBERED_MAX: usize = 1000;

/// Producer id, epoch and first sequence of those that were sent back.
#[derive(Debug, Default)]
pub struct UnknownProducers(HashSet<(i64, i16, i32)>);

impl UnknownProducers {
    /// Whether this one shall come again.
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
    fn each_is_sent_back_once_and_a_crowd_is_let_in() {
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
