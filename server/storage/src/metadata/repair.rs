//! What the cluster stores about the automatic repair. `controller::repair` has its rules.

use std::collections::BTreeSet;

use super::{FieldReader, FieldWriter, Image, broker_config, topic_config::BrokerDefaults};

/// The default is that of a cluster which began before level 3.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Repair {
    pub is_on: bool,
    /// No move begins before this time.
    pub paused_until_ms: i64,
    /// The brokers whose replicas the repair moves, at its own rate.
    pub replaced: BTreeSet<i32>,
    /// The brokers from which and to which a vote is moving. That takes two steps, and the controller may change in between.
    pub vote: Option<[i32; 2]>,
}

impl Repair {
    pub const AFTER_MS: &str = "tidemark.repair.after.ms";
    pub const RATE: &str = "tidemark.repair.throttled.rate";

    /// Returns the value that one of these two settings has for a broker.
    pub fn setting(key: &str, image: &Image, broker: i32, file: &BrokerDefaults) -> Option<u64> {
        let chosen = image.broker_config(broker, key).or_else(|| file.fixed.get(key).map(String::as_str));
        chosen.or_else(|| broker_config::broker_setting(key)?.default)?.trim().parse().ok()
    }

    pub(super) fn write(&self, out: &mut FieldWriter) {
        out.flag(self.is_on);
        out.long(self.paused_until_ms);
        out.list(&Vec::from_iter(&self.replaced), |out, id| out.int(**id));
        out.flag(self.vote.is_some());
        self.vote.iter().flatten().for_each(|id| out.int(*id));
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        Some(Self {
            is_on: body.flag()?,
            paused_until_ms: body.long()?,
            replaced: body.list(4, FieldReader::int)?.into_iter().collect(),
            vote: if body.flag()? { Some([body.int()?, body.int()?]) } else { None },
        })
    }
}
