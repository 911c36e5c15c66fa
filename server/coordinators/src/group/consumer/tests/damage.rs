//! A group that is loaded after records were lost still works, and no partition stays blocked.

use std::collections::BTreeSet;

use super::rig::{Rig, join, of};
use crate::{
    group::{
        consumer::{ConsumerHeartbeat, message::ConsumerGroupState},
        record::{ConsumerGroupRecord, Partitions},
    },
    os::random::Random,
};

/// Reloads the group from the remaining records, as a new coordinator would.
fn load(rig: &mut Rig) {
    rig.group = rig.read_back();
    rig.step(|group, step| {
        group.begin(step);
        Ok(())
    })
    .unwrap();
}

#[test]
fn a_member_whose_record_is_lost_owns_no_partitions() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.join("a", &["t"]);
    let key = ConsumerGroupRecord::Member("a".into(), None).encode("g").unwrap().0;
    rig.log.remove(&key).unwrap();
    load(&mut rig);
    assert_eq!(rig.group.state(), ConsumerGroupState::Empty);
    assert_eq!(rig.join("b", &["t"]).assignment, Some(of("t", &[0, 1])));
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn new_members_get_all_partitions_after_any_record_loss() {
    for seed in 0..300 {
        let random = Random::seeded(seed);
        let mut rig = Rig::new(&[("t", 3), ("u", 2)]);
        for member in ["a", "b", "c"] {
            let regex = (member == "c").then(|| "[tu]".to_owned());
            rig.heartbeat(ConsumerHeartbeat { regex, ..join(member, &["t"]) }).unwrap();
        }
        rig.pass(0);
        for _ in 0..=random.below(6) {
            let at = random.below(rig.log.len() as u64) as usize;
            let key = rig.log.keys().nth(at).unwrap().clone();
            rig.log.remove(&key);
        }
        load(&mut rig);
        // a, b and c are gone; their sessions end.
        let mut members = ["x", "y"].map(|name| (name, 0, Partitions::new()));
        for _ in 0..15 {
            rig.pass(5000);
            for (name, epoch, owned) in &mut members {
                let joins = join(name, &["t", "u"]);
                let request = ConsumerHeartbeat { member_epoch: *epoch, owned: Some(owned.clone()), ..joins };
                let response = rig.heartbeat(request).unwrap();
                (*epoch, *owned) = (response.member_epoch, response.assignment.unwrap());
            }
        }
        let held: BTreeSet<_> = members.iter().flat_map(|(_, _, owned)| super::model::flat(owned)).collect();
        assert_eq!(held.len(), 5, "seed {seed}: {:#?}", rig.group);
    }
}
