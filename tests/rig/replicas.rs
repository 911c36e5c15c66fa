//! Stops the brokers and compares their logs batch by batch. Differences are added to the history.

use super::{client::Key, fleet::Fleet, recorder::Recorder};
use crate::checker::{Event, Replica, compare_directories};

/// Stops all brokers and compares the replicas of every key up to the highest reported offset. They must have caught
/// up. Returns the number of logs read.
pub fn compare_replicas(fleet: &mut Fleet, keys: &[Key], recorder: &Recorder) -> usize {
    fleet.terminate_all();
    let mut compared = 0;
    for key in keys {
        let name = key.to_string();
        let Some(highest) = recorder.highest(&name) else { continue };
        let replica = |node| Replica { name: format!("replica {node}"), data: fleet.data(node).clone() };
        let replicas: Vec<_> =
            (0..fleet.len()).map(replica).filter(|replica| replica.data.join(&name).is_dir()).collect();
        compared += replicas.len();
        let details = match compare_directories(&replicas, &key.topic, key.partition, highest + 1) {
            Ok(divergences) => divergences.iter().map(ToString::to_string).collect(),
            Err(unreadable) => vec![unreadable],
        };
        let none = replicas.is_empty().then(|| "no broker has a replica".to_owned());
        for detail in details.into_iter().chain(none) {
            recorder.event(Event::Divergence { key: name.clone(), detail });
        }
    }
    compared
}
