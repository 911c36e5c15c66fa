//! Tests the validation of feature levels.

use super::*;

fn update(name: &str, level: i16, upgrade_type: Option<UpgradeType>) -> FeatureUpdate {
    FeatureUpdate { name: name.to_owned(), level, upgrade_type }
}

fn new_cluster() -> Image {
    let mut image = Image::default();
    newest().for_each(|record| image.apply(&record));
    image
}

#[test]
fn each_bad_update_says_what_is_wrong_with_it() {
    let (up, down) = (Some(UpgradeType::Upgrade), Some(UpgradeType::Downgrade));
    let mut older = Image::default();
    older.apply(&MetadataRecord::FeatureLevel { name: "metadata.version".into(), level: 31 });
    let cases = [
        (new_cluster(), update("metadata.version", 30, None), "upgrade type"),
        (new_cluster(), update("metadata.version", -1, down), "less than 0"),
        (new_cluster(), update("metadata.version", 31, up), "only supports versions 30-30"),
        (new_cluster(), update("metadata.version", 0, down), "only supports versions 30-30"),
        (new_cluster(), update("nope", 1, up), "does not support this feature"),
        (older, update("metadata.version", 30, up), "without setting the upgrade type"),
        (Image::default(), update("metadata.version", 30, down), "Can't downgrade to a newer version"),
    ];
    for (image, update, what) in cases {
        let refused = plan(&image, std::slice::from_ref(&update)).unwrap_err().to_string();
        assert!(refused.contains(what), "{update:?}: {refused}");
    }
}

#[test]
fn a_new_cluster_has_the_newest_levels_and_only_changes_become_records() {
    let up = Some(UpgradeType::Upgrade);
    let wanted = [update("metadata.version", 7, up), update("metadata.version", 30, up)];
    assert_eq!(plan(&new_cluster(), &wanted), Ok(Vec::new()), "the later update wins");
    let record = MetadataRecord::FeatureLevel { name: "metadata.version".into(), level: 30 };
    assert_eq!(plan(&Image::default(), &wanted), Ok(vec![record]));
    assert_eq!(new_cluster().feature_level("metadata.version"), 30);
}
