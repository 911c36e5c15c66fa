//! Restricts a subscription by regular expression to the topics that the consumer may describe.

use std::{fmt, sync::Arc};

/// A predicate on topic names.
#[derive(Clone)]
pub struct TopicFilter {
    version: i64,
    accepts: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl TopicFilter {
    /// `version` must increase whenever the predicate may have changed, so that expressions are matched again.
    pub fn new(version: i64, accepts: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { version, accepts: Arc::new(accepts) }
    }

    pub(super) fn version(&self) -> i64 {
        self.version
    }

    pub(super) fn accepts(&self, topic: &str) -> bool {
        (self.accepts)(topic)
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicFilter").field("version", &self.version).finish_non_exhaustive()
    }
}
