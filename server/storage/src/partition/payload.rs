//! What a topic's settings say about its payloads, as far as the indexes need it.

use std::{
    panic::RefUnwindSafe,
    sync::{Arc, OnceLock},
};

use tidemark_wire::payload::{ClockId, OpenClock, PayloadClock, PayloadSettings};

use super::Partition;
use crate::metadata::Topic;

#[derive(Debug)]
pub struct TopicPayload {
    settings: PayloadSettings,
    open: OpenClock,
    clock: OnceLock<Option<Arc<dyn PayloadClock>>>,
}

// A clock never changes, and programs may rely on this trait of the settings.
impl RefUnwindSafe for TopicPayload {}

impl PartialEq for TopicPayload {
    fn eq(&self, other: &Self) -> bool {
        self.settings == other.settings
    }
}

impl TopicPayload {
    /// Returns `None` for a topic without such settings.
    pub(super) fn of(topic: &Topic, open: OpenClock) -> Option<Arc<Self>> {
        let settings = PayloadSettings::from_fn(|key| topic.configs.get(key).map(String::as_str));
        (!settings.is_empty()).then(|| Arc::new(Self { settings, open, clock: OnceLock::new() }))
    }
}

/// The clock of a topic's payloads, or without one that of the timestamps.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicClock(pub Option<Arc<dyn PayloadClock>>);

impl TopicClock {
    pub fn id(&self) -> ClockId {
        self.0.as_ref().map_or(ClockId::TIMESTAMP, |clock| clock.id())
    }
}

impl Partition {
    /// Settings that this broker cannot read give no clock. A reader that can then names another one, and gets everything.
    pub(super) fn topic_clock(&self) -> TopicClock {
        let open = |own: &Arc<TopicPayload>| own.clock.get_or_init(|| (own.open)(&own.settings).ok().flatten()).clone();
        TopicClock(self.settings.load().payload.as_ref().and_then(open))
    }
}
