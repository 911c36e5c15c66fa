//! The result of a look at all partitions lasts until one of them may have changed.

use std::cell::Cell;

use super::*;

#[tokio::test]
async fn a_scan_is_repeated_after_a_change_of_the_metadata_of_the_size_or_of_a_replica() {
    let (fixture, partition) = Fixture::topic(&[]);
    let (cache, scans, image) = (ScanCache::default(), Cell::new(0), Arc::new(fixture.image.clone()));
    let ask = |image| {
        let scan = || {
            scans.set(scans.get() + 1);
            fixture.partitions.healthy_replicas().map(|(count, _)| (count, 5000)).ok_or(())
        };
        (fixture.partitions.scan_if_changed(&cache, image, scan), scans.get())
    };
    assert_eq!([ask(&image), ask(&image)], [(Ok(1), 1); 2]);
    let newer = Arc::new(fixture.image.clone());
    assert_eq!([ask(&newer), ask(&newer)], [(Ok(1), 2); 2]);

    committed(append(&partition, NOW)).await;
    assert_eq!(ask(&newer), (Ok(1), 2), "one small batch is within the slack");
    for _ in 0..100 {
        committed(append(&partition, NOW)).await;
    }
    assert_eq!(ask(&newer), (Ok(1), 3));

    fixture.disk.fail(Fault::Write(1, 5));
    assert!(partition.append(&batch(NOW, 10), &AppendOptions::client(AckLevel::All)).is_err());
    assert_eq!([ask(&newer), ask(&newer)], [(Err(()), 4), (Err(()), 5)]);
}
