//! UpdateFeatures, of features that both brokers have.

use harness::requests::text;
use kafka_protocol::messages::{UpdateFeaturesRequest, update_features_request::FeatureUpdateKey};

use crate::peer::Peer;

const NAME: &str = "metadata.version";
/// The level of Kafka 4.4.
const LEVEL: i16 = 33;

/// Name, level, upgrade type.
type Update = (&'static str, i16, i8);

pub fn run(peer: &mut Peer) {
    let updates: &[(&str, &[Update])] = &[
        ("none", &[]),
        ("as it is", &[(NAME, LEVEL, 1)]),
        ("one that is not there", &[("nope", 1, 1)]),
        ("one that is not there, with one that is", &[("nope", 1, 1), (NAME, LEVEL, 1)]),
        ("to a future level", &[(NAME, 99, 1)]),
        ("to a level below 0", &[(NAME, -1, 2)]),
        ("down", &[(NAME, LEVEL - 1, 2)]),
        ("down, not safely", &[(NAME, LEVEL - 1, 3)]),
        ("a downgrade declared as an upgrade", &[(NAME, LEVEL - 1, 1)]),
        ("twice", &[(NAME, LEVEL - 1, 1), (NAME, LEVEL, 1)]),
        ("groups' as it is", &[("group.version", 1, 1)]),
        ("groups' to a future level", &[("group.version", 2, 1)]),
        ("an upgrade type of 0", &[(NAME, LEVEL, 0)]),
        ("an upgrade type of 9", &[(NAME, LEVEL, 9)]),
    ];
    for version in 0..=2 {
        for (case, updates) in updates {
            let updates = updates.iter().map(|(name, level, upgrade_type)| {
                let key = FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(*level);
                if version == 0 { key } else { key.with_upgrade_type(*upgrade_type) }
            });
            let request =
                UpdateFeaturesRequest::default().with_feature_updates(updates.collect()).with_timeout_ms(30_000);
            peer.ask(&format!("UpdateFeatures v{version}, {case}"), &request, version);
            if version > 0 {
                let request = request.with_validate_only(true);
                peer.ask(&format!("UpdateFeatures v{version}, only to be checked, {case}"), &request, version);
            }
        }
    }
}
