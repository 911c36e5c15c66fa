//! A topic that is deleted and made anew under its name while this broker looks away: both have the same directories.

use super::*;

const ANEW: Uuid = Uuid::from_u128(78);

fn names(fixture: &Fixture) -> Vec<String> {
    let entries = fixture.disk.read_dir(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name);
    entries.filter(|name| name.starts_with("t-0")).collect()
}

/// The new topic's log is in its place and stays there.
async fn is_whole(fixture: &Fixture, others: usize) {
    let new = fixture.partitions.get(ANEW, 0).unwrap();
    assert_eq!(committed(append(&new, NOW)).await, 0);
    fixture.storage.checkpoint().unwrap();
    let found = names(fixture);
    assert!(found.contains(&"t-0".to_owned()) && found.len() == 1 + others, "{found:?}");
    let again = fixture.after_power_cut(1).partitions.get(ANEW, 0).unwrap();
    assert_eq!(base_offsets(&again, 0), [0]);
}

#[tokio::test]
async fn a_recreated_topic_while_the_broker_was_down_is_complete() {
    let mut image = Image::default();
    create(ANEW, "t").iter().for_each(|record| image.apply(record));
    // what the metadata do not know to have been deleted is set aside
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
    fixture.apply(&[&[delete], &create(ANEW, "t")[..]].concat());
    is_whole(&fixture, 0).await;
}
