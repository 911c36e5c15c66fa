//! Saves and restores what a follower knows besides its cursors: its windows, and Sparkplug's births.

use std::collections::BTreeMap;

use super::{FollowError, Follower, WINDOW_BYTES_MAX, source::Source};
use crate::summary::Windows;

/// The names of the parts of the state. A follower of many topics has the births of all in one part.
const WINDOWS: &str = "windows";
const BIRTHS: &str = "births";
const BIRTHS_BY_TOPIC: &str = "births-by-topic";

impl Follower {
    /// Returns the named parts of the state that belongs to [`Self::cursor`]. It may leave out a part that it has
    /// returned before and that has not changed.
    pub fn save(&mut self) -> Vec<(&'static str, Vec<u8>)> {
        let births = self.filter.births().and_then(|births| births.take_changed().then_some(births));
        let births = births.map(|births| match &self.source {
            Source::One(topic) => (BIRTHS, births.encode(&topic.name, true)),
            Source::Many(topics) => {
                let of_topic = |topic| (topic, ciborium::Value::Bytes(births.encode(topic, false)));
                (
                    BIRTHS_BY_TOPIC,
                    encoded(&BTreeMap::from_iter(births.topics().filter(|topic| topics.has(topic)).map(of_topic))),
                )
            }
        });
        self.windows.iter().map(|windows| (WINDOWS, encoded(&windows.stored))).chain(births).collect()
    }

    /// Continues from a part that [`Self::save`] has returned for the same query. Call it before the first step.
    ///
    /// # Errors
    /// The part is unknown or invalid.
    pub fn restore(&mut self, name: &str, bytes: &[u8]) -> Result<(), FollowError> {
        let invalid = |cause: &dyn std::fmt::Display| FollowError::State(format!("{name}: {cause}"));
        match (name, self.filter.births(), &self.source) {
            (WINDOWS, ..) => {
                let stored = ciborium::from_reader(bytes).map_err(|cause| invalid(&cause))?;
                self.windows = Windows::new(self.filter.query.clone(), stored, WINDOW_BYTES_MAX);
                let topics = self.cursors();
                self.windows.iter_mut().for_each(|windows| windows.forget_topics(|topic| !topics.contains_key(topic)));
            }
            (BIRTHS, Some(births), Source::One(topic)) => {
                births.restore(&topic.name, bytes).map_err(|cause| invalid(&cause))?
            }
            (BIRTHS_BY_TOPIC, Some(births), _) => {
                let all: BTreeMap<String, ciborium::Value> =
                    ciborium::from_reader(bytes).map_err(|cause| invalid(&cause))?;
                for (topic, own) in all {
                    births.restore(&topic, &own.into_bytes().unwrap_or_default()).map_err(|cause| invalid(&cause))?;
                }
            }
            // The topic's settings no longer name Sparkplug.
            (BIRTHS | BIRTHS_BY_TOPIC, ..) => {}
            _ => return Err(FollowError::State(format!("this release does not know its part {name:.60}"))),
        }
        Ok(())
    }
}

fn encoded(part: &impl serde::Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    // Writing to a `Vec` cannot fail.
    let _ = ciborium::into_writer(part, &mut out);
    out
}
