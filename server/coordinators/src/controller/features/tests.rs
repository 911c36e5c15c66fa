//! Tests the validation of feature levels.

use super::*;

fn update(name: &str, level: i16, upgrade_type: Option<UpgradeType>) -> FeatureUpdate {
    FeatureUpdate { name: name.to_owned(), level, upgrade_type }
}

fn new_cluster() -> Image {
    let mut image = Image::default();
    newest(i16::MAX).for_each(|record| image.apply(&record));
    image
}

#[test]
fn each_bad_update_says_what_is_wrong_with_it() {
    let (up, down) = (Some(UpgradeType::Upgrade), Some(UpgradeType::Downgrade));
    let mut older = Image::default();
    older.apply(&MetadataRecord::FeatureLevel { name: "metadata.version".into(), level: 34 });
    let cases = [
        (new_cluster(), update("metadata.version", 33, None), "upgrade type"),
        (new_cluster(), update("metadata.version", -1, down), "less than 0"),
        (new_cluster(), update("metadata.version", 34, up), "only supports versions 30-33"),
        (new_cluster(), update("metadata.version", 0, down), "only supports versions 30-33"),
        (new_cluster(), update("nope", 1, up), "does not support this feature"),
        (older, update("metadata.version", 33, up), "without setting the upgrade type"),
        (Image::default(), update("metadata.version", 33, down), "Can't downgrade to a newer version"),
    ];
    for (image, update, what) in cases {
        let refused = plan(&image, std::slice::from_ref(&update)).unwrap_err().to_string();
        assert!(refused.contains(what), "{update:?}: {refused}");
    }
}

#[test]
fn a_new_cluster_has_the_newest_levels_and_only_changes_become_records() {
    let up = Some(UpgradeType::Upgrade);
    let wanted = [update("metadata.version", 7, up), update("metadata.version", 33, up)];
    assert_eq!(plan(&new_cluster(), &wanted), Ok(Vec::new()), "the later update wins");
    let record = MetadataRecord::FeatureLevel { name: "metadata.version".into(), level: 30 };
    assert_eq!(plan(&Image::default(), &[update("metadata.version", 30, up)]), Ok(vec![record]));
    assert_eq!(new_cluster().feature_level("metadata.version"), 33);
}

#[test]
fn an_upgrade_raises_the_features_that_nobody_has_lowered() {
    let (mut image, up) = (Image::default(), Some(UpgradeType::Upgrade));
    newest(1).for_each(|record| image.apply(&record));
    image.apply(&MetadataRecord::FeatureLevel { name: "share.version".into(), level: 0 });
    assert!(plan(&image, &[update("streams.version", 1, up)]).unwrap_err().to_string().contains("cluster upgrade"));
    plan(&image, &[update(TIDEMARK_VERSION, 2, up)]).unwrap().iter().for_each(|record| image.apply(record));
    assert_eq!(
        ["streams.version", "metadata.version", "share.version"].map(|name| image.feature_level(name)),
        [1, 33, 0]
    );
}

fn registered(broker_id: i32, incarnation: uuid::Uuid) -> MetadataRecord {
    let mut record = MetadataRecord::registers(broker_id);
    if let MetadataRecord::RegisterBroker { incarnation: own, fenced, .. } = &mut record {
        (*own, *fenced) = (incarnation, true);
    }
    record
}

#[test]
fn the_level_of_formats_rises_only_if_every_stopped_broker_supports_it_and_never_falls() {
    let (old, new) = (uuid::Uuid::nil(), Release::OWN.incarnation(uuid::Uuid::nil()));
    let (mut image, raise) = (Image::default(), [update(TIDEMARK_VERSION, 1, Some(UpgradeType::Upgrade))]);
    [registered(1, new), registered(2, old)].iter().for_each(|record| image.apply(record));
    let refused = plan(&image, &raise).unwrap_err().to_string();
    assert!(refused.contains("broker 2 last ran 0.1.0") && !refused.contains("broker 1"), "{refused}");
    image.apply(&registered(2, new));
    let records = plan(&image, &raise).unwrap();
    image.apply(&registered(1, old));
    assert!(plan(&image, &raise).is_err(), "a rollback withdraws the support");
    image.apply(&registered(1, new));
    records.iter().for_each(|record| image.apply(record));
    assert_eq!(image.level(), 1);
    let lower = [update(TIDEMARK_VERSION, 0, Some(UpgradeType::Downgrade))];
    assert!(plan(&image, &lower).unwrap_err().to_string().contains("cannot fall"));
}

#[tokio::test]
async fn no_record_above_the_level_reaches_the_log() {
    let (controller, log) = crate::controller::tests::controller().await;
    let level = |level| MetadataRecord::FeatureLevel { name: TIDEMARK_VERSION.into(), level };
    let capacity = MetadataRecord::BrokerCapacity { broker_id: 1, replicas_max: 5 };
    // The broker has stored its file, its age and the state of the repair, which no cluster at this level has.
    let old = MetadataRecord::Defaults(crate::metadata::DefaultsRecord::NewCluster(false));
    controller.commit(&[MetadataRecord::Repair(Default::default()), old]).await.unwrap();
    controller.commit(&[MetadataRecord::UnregisterBroker { broker_id: controller.node_id() }, level(0)]).await.unwrap();
    let written = log.0.lock().len();
    let refused = controller.commit(std::slice::from_ref(&capacity)).await.unwrap_err();
    assert!(refused.to_string().contains("`tidemark cluster upgrade`"), "{refused}");
    assert_eq!(log.0.lock().len(), written);
    controller.commit(&[level(1), capacity]).await.unwrap();
    assert_eq!(check_level(&Image::default(), &controller.image().to_records()), Ok(()), "a snapshot is allowed, too");
}
