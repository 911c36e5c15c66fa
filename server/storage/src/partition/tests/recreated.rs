//! Tests a topic that is deleted and recreated before this broker sees the deletion. Both topics use the same
//! directories.

use super::*;

const RECREATED: Uuid = Uuid::from_u128(78);

fn names(fixture: &Fixture) -> Vec<String> {
    let entries = fixture.disk.read_dir(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name);
    entries.filter(|name| name.starts_with("t-0")).collect()
}

/// The new topic's log is in its place and stays there.
async fn is_whole(fixture: &Fixture, others: usize) {
    let new = fixture.partitions.get(RECREATED, 0).unwrap();
    assert_eq!(committed(append(&new, NOW)).await, 0);
    fixture.storage.checkpoint().unwrap();
    let found = names(fixture);
    assert!(found.contains(&"t-0".to_owned()) && found.len() == 1 + others, "{found:?}");
    let again = fixture.after_power_cut(1).partitions.get(RECREATED, 0).unwrap();
    assert_eq!(base_offsets(&again, 0), [0]);
}

#[tokio::test]
async fn a_recreated_topic_while_the_broker_was_down_is_complete() {
    let mut image = Image::default();
    create(RECREATED, "t").iter().for_each(|record| image.apply(record));
    // A directory is set aside unless the metadata records its deletion.
    for (deleted, strays) in [(Some(ID), 0), (None, 1)] {
        let (fixture, old) = Fixture::topic(&[]);
        committed(append(&old, NOW)).await;
        is_whole(&Fixture::open_without(fixture.disk.process_killed(), image.clone(), deleted), strays).await;
    }
}

#[tokio::test]
async fn a_recreated_topic_within_one_step_of_the_image_is_complete() {
    let (mut fixture, old) = Fixture::topic(&[]);
    committed(append(&old, NOW)).await;
    let delete = MetadataRecord::DeleteTopic { topic_id: ID };
    fixture.apply(&[&[delete], &create(RECREATED, "t")[..]].concat());
    is_whole(&fixture, 0).await;
}
