//! Measures the cost of many groups. Run these by name with `--ignored --nocapture`.

use super::*;

/// The resident memory of this process in KiB, or 0 if unavailable.
fn resident_kib() -> u64 {
    let disk = crate::os::disk::RealDisk;
    let mut text = vec![0; 8192];
    let read = disk
        .open(Path::new("/proc/self/status"), crate::os::disk::OpenMode::Read)
        .and_then(|file| file.read_at(&mut text, 0));
    let text = String::from_utf8_lossy(&text[..read.unwrap_or(0)]).into_owned();
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().trim_end_matches(" kB").parse().ok()).unwrap_or(0)
}

#[tokio::test]
#[ignore = "a measurement"]
async fn ten_thousand_groups_with_a_hundred_thousand_offsets() {
    let fixture = Fixture::new(quick()).await;
    let began = Instant::now();
    let commits = (0..10_000).map(|number| {
        let mut request = simple(&format!("group-{number}"), "t", 0);
        let commit = |partition| PartitionCommit { partition, offset: 7, leader_epoch: 1, metadata: None };
        request.topics[0].partitions = (0..10).map(commit).collect();
        fixture.commit(request)
    });
    let committed = futures_util::future::join_all(commits).await;
    assert!(committed.iter().all(Result::is_ok));
    println!("10,000 commits of 10 partitions: {:?}, {} bytes of log", began.elapsed(), fixture.written_bytes());
    let disk = fixture.disk.process_killed();
    let (image, before) = (fixture.image.clone(), resident_kib());
    let again = Fixture::open(disk, image, quick());
    let began = Instant::now();
    again.loaded().await;
    println!("loaded in {:?}; {} KiB more resident", began.elapsed(), resident_kib().saturating_sub(before));
    assert_eq!(again.coordinator.list(&ListFilter::default()).unwrap().len(), 10_000);
}
