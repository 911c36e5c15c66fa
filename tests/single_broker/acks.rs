//! An acknowledged record is visible to the next request.

use tidemark_record::BatchBuilder;

use super::{broker, requests};

#[test]
fn an_acknowledged_record_is_visible_at_once() {
    let broker = broker().start();
    let mut connection = broker.connect();
    for acks in [1, -1] {
        let topic = format!("acks{acks}");
        requests::create(&mut connection, &topic, 1, &[]);
        for offset in 0..100 {
            let mut batch = BatchBuilder::new();
            batch.append_plain(1_700_000_000_000, None, Some(b"value"));
            let stored = requests::produce(&mut connection, &topic, acks, batch.build().unwrap());
            assert_eq!((stored.error_code, stored.base_offset), (0, offset));
            let (end, _) = requests::lookup(&mut connection, &topic, requests::LATEST);
            assert_eq!(end, offset + 1, "acks={acks}");
        }
    }
}
