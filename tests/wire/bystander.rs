//! A broker under attack and an honest client beside it.

use harness::{Broker, Connection, requests::create};
use kafka_protocol::messages::MetadataRequest;

use crate::program;

/// The most that memory may grow under attack.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

/// The broker and its honest client.
pub struct TargetBroker {
    pub broker: Broker,
    bystander: Connection,
    resident_before: u64,
}

impl TargetBroker {
    /// A broker with the topics `plain`, `compacted` and `small`.
    pub fn start(settings: &[(&str, &str)]) -> Self {
        let options = program::broker();
        let broker = settings.iter().fold(options, |options, (key, value)| options.set(key, value)).start();
        let mut bystander = broker.connect();
        for (topic, key, value) in [
            ("plain", "retention.ms", "-1"),
            ("compacted", "cleanup.policy", "compact"),
            ("small", "max.message.bytes", "300"),
        ] {
            create(&mut bystander, topic, 1, &[(key, value)]);
        }
        let resident_before = broker.resident_bytes();
        Self { broker, bystander, resident_before }
    }

    /// The process lives, memory has not grown much at any time, the bystander is served on the connection it always
    /// had.
    pub fn assert_unharmed_by(&mut self, case: &str) {
        assert!(self.broker.is_running(), "{case}: the process is gone: {}", self.broker.printed());
        let topics = self.bystander.ask(&MetadataRequest::default().with_topics(None), 9).topics;
        assert!(topics.len() >= 3, "{case}: the bystander sees {topics:?}");
        let growth = self.broker.resident_bytes_peak().saturating_sub(self.resident_before);
        assert!(growth < GROWTH_BYTES_MAX, "{case}: memory grew by {} MiB", growth >> 20);
    }
}
