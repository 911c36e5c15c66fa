//! The feature level `tidemark.version`. `tests/compat/upgrade/run` does the same with the released program.

use std::{fs, path::Path};

use harness::{BrokerOptions, documented, until};

use crate::{brokers::ThreeBrokers, program::BINARY};

fn meta_properties(data: &Path) -> String {
    fs::read_to_string(data.join("meta.properties")).unwrap()
}

pub(super) fn restart_at(three: &mut ThreeBrokers, id: usize, level_max: &str) {
    three.stop(id);
    three.change(id, |options| options.environment("TIDEMARK_TEST_LEVEL", level_max));
    three.start_again(&[id]);
}

#[test]
fn the_level_rises_on_request_once_every_registered_broker_supports_it() {
    let mut three = ThreeBrokers::start_with(|_, options| options.at_level_0());
    restart_at(&mut three, 1, "1");
    restart_at(&mut three, 2, "1");
    three.kill(3);
    let refused = three.run(&["cluster", "upgrade"]).failed();
    assert!(refused.contains("broker 3 last ran") && refused.contains("cluster remove 3"), "{refused}");

    three.change(3, |options| options.environment("TIDEMARK_TEST_LEVEL", "1"));
    three.start_again(&[3]);
    until("the status advises the upgrade", || {
        three.run(&["cluster", "status"]).out.contains("`tidemark cluster upgrade` raises it to 1")
    });
    three.run(&["cluster", "upgrade", "--check"]).success();
    assert!((1..=3).all(|id| meta_properties(&three.data(id)).contains("tidemark.format=2\n")));

    let raised = three.run(&["cluster", "upgrade", "--json"]).success();
    documented::hold(Path::new(BINARY), &["cluster", "upgrade"], &raised);
    assert!(raised.starts_with(r#"{"level_before":0,"level":1,"#), "{raised}");
    for id in 1..=3 {
        until("the directory has the level", || {
            meta_properties(&three.data(id)).contains("tidemark.format=3\ntidemark.version=1\n")
        });
    }
    assert!(three.run(&["cluster", "upgrade"]).success().contains("the level is 1, the highest"));
    assert!(!three.run(&["cluster", "status"]).success().contains("feature level"));
}

#[test]
fn a_release_that_is_too_old_names_the_one_that_it_needs_and_changes_no_file() {
    let mut broker = BrokerOptions::new(BINARY).start();
    broker.kill();
    let newer = meta_properties(broker.data())
        .replace("version=3\ntidemark.release.min=0.3.0", "version=9\ntidemark.release.min=7.2.0");
    fs::write(broker.data().join("meta.properties"), newer).unwrap();
    let modified = || {
        let files = [broker.data().to_path_buf(), broker.data().join("journal")].map(fs::read_dir);
        let times = files
            .into_iter()
            .flatten()
            .flatten()
            .flatten()
            .map(|file| (file.path(), file.metadata().unwrap().modified().unwrap()));
        times.collect::<std::collections::BTreeMap<_, _>>()
    };
    let before = modified();
    let refused = BrokerOptions::new(BINARY).data(broker.data()).try_start().unwrap_err();
    assert!(refused.contains("level 9") && refused.contains("start release 7.2.0"), "{refused}");
    assert_eq!(modified(), before);
}
