//! Records of `__transaction_state` that cannot be read: each is left out, and the rest is served.

use tidemark_record::BatchBuilder;

use super::*;
use crate::partition::AppendOptions;

/// Version 0 and a name of one letter.
const A: &[u8] = &[0, 0, 0, 1, b'a'];
/// A value of version 0, up to its state: producer 1, epoch 0, a timeout of 1 ms.
const HEAD: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1];

/// A description, a key, and the bytes after [`HEAD`] in the value. `None` is a tombstone.
type DamagedRecord = (&'static str, &'static [u8], Option<&'static [u8]>);

const RECORDS: &[DamagedRecord] = &[
    ("no key", &[], Some(&[0])),
    ("half a version as key", &[0], Some(&[0])),
    ("a key of a future version", &[0, 9, 0, 1, b'a'], Some(&[0])),
    ("a name that extends past the end", &[0, 0, 0x7f, 0xff, b'a'], Some(&[0])),
    ("a name of negative length", &[0, 0, 0xff, 0xfe], None),
    ("a name that is not UTF-8", &[0, 0, 0, 1, 0xff], None),
    ("a value that ends before its state", A, Some(&[])),
    ("an unknown state", A, Some(&[99, 0xff, 0xff, 0xff, 0xff])),
    ("a value that ends before its topics", A, Some(&[1])),
    ("2^31 - 1 topics", A, Some(&[1, 0x7f, 0xff, 0xff, 0xff])),
    ("a topic with 2^31 - 1 partitions", A, Some(&[1, 0, 0, 0, 1, 0, 1, b't', 0x7f, 0xff, 0xff, 0xff])),
    ("a value that ends before its times", A, Some(&[1, 0, 0, 0, 0])),
];

#[tokio::test]
async fn a_record_that_cannot_be_read_is_left_out() {
    let fixture = Fixture::new(TxnConfig::default()).await;
    let mut owners = Vec::new();
    for id in ["a", "b", "c", "d", "e"] {
        owners.push((id, fixture.take(id).await));
    }
    let mut batches: Vec<_> = RECORDS
        .iter()
        .map(|(_, key, tail)| {
            let value = tail.map(|tail| [&HEAD, tail].concat());
            let mut builder = BatchBuilder::new();
            builder.append_plain(NOW, Some(key), value.as_deref());
            builder.build().unwrap()
        })
        .collect();
    let mut newer = BatchBuilder::new();
    newer.append_plain(NOW, Some(A), Some(&[0, 77, 0, 0]));
    batches.push(newer.build().unwrap());
    for partition in 0..PARTITIONS {
        let partition = fixture.partitions.get(TOPIC_ID, partition).unwrap();
        for batch in &batches {
            partition.append(batch, &AppendOptions::coordinator()).unwrap().done().await.unwrap();
        }
    }
    let again = fixture.after_power_cut().await;
    assert_eq!(again.coordinator.list(&TransactionFilter::default()).unwrap().len(), owners.len());
    for (id, producer) in owners {
        assert_eq!(again.coordinator.describe(id).unwrap().producer, producer, "{id}");
        again.add(id, producer, "t").await.unwrap();
        again.end(id, producer, true).await.unwrap();
    }
}
