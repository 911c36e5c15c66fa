//! The settings that `AmqpConfig` cannot gain, because other programs build it.

use std::{sync::Arc, time::Duration};

use crate::address::matches_text;

/// Tells where MQTT keeps its messages.
#[doc(hidden)]
pub trait MqttPlaces: Send + Sync {
    /// Returns the topic for the messages with a name, and their key if that is not the name.
    ///
    /// # Errors
    /// The text says why MQTT refuses the name.
    fn place(&self, name: &str) -> Result<(String, Option<String>), String>;
    /// Whether a topic can have messages that match a filter.
    fn may_have(&self, topic: &str, filter: &str) -> bool;
}

#[doc(hidden)]
#[derive(Clone, Default)]
pub struct AmqpOptions {
    /// `tidemark.amqp.routing=artemis`.
    pub routes_as_artemis: bool,
    /// `tidemark.amqp.unused.ms`. Without it, only the addresses that have asked for it are deleted.
    pub unused_max: Option<Duration>,
    /// `tidemark.amqp.auto.delete`, in which `*` stands for any text and `?` for one character.
    pub auto_deleted: Vec<String>,
    pub mqtt: Option<Arc<dyn MqttPlaces>>,
}

impl AmqpOptions {
    pub(super) fn is_auto_deleted(&self, name: &str) -> bool {
        self.auto_deleted.iter().any(|pattern| matches_text(pattern, name))
    }
}
