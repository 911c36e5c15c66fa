//! Tells AMQP and STOMP where MQTT keeps its messages, by MQTT's current rules.

use std::sync::Arc;

use tidemark_amqp::MqttPlaces;
use tidemark_mqtt::Rules;
use tidemark_server::node::LocalLink;
use tidemark_system::Mutex;

use super::mqtt_rules::{MAP, parse_rules};

pub(super) struct ByRules {
    metadata: LocalLink,
    broker_id: i32,
    /// The rules of the start, which a value in the metadata replaces.
    own: Arc<Rules>,
    /// The last such value, with its rules.
    stored: Mutex<Option<(String, Arc<Rules>)>>,
}

impl ByRules {
    pub fn new(metadata: LocalLink, broker_id: i32, own: Rules) -> Self {
        Self { metadata, broker_id, own: Arc::new(own), stored: Mutex::default() }
    }

    fn rules(&self) -> Arc<Rules> {
        let image = self.metadata.image();
        let Some(text) = image.broker_config(self.broker_id, MAP) else { return self.own.clone() };
        let mut stored = self.stored.lock();
        stored.take_if(|(known, _)| known != text);
        let parse = || (text.to_owned(), parse_rules(text).map_or_else(|_| self.own.clone(), Arc::new));
        stored.get_or_insert_with(parse).1.clone()
    }
}

impl MqttPlaces for ByRules {
    fn place(&self, name: &str) -> Result<(String, Option<String>), String> {
        self.rules().place(name)
    }

    fn may_have(&self, topic: &str, filter: &str) -> bool {
        self.rules().may_have(topic, filter)
    }
}
