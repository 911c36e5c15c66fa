//! Finds the topic of an address, and creates it at its first use. The topic's settings store the address with its real name,
//! its kind and its lifetime.

use std::time::Duration;

use tidemark_client::{
    admin::{ConfigChange, ConfigOp, ConfigResource, NewTopic},
    wire::queue_admin::{ADDRESS_CLOSING, ADDRESS_KIND, ADDRESS_NAME, ADDRESS_UNUSED_MS},
};
use tidemark_server_gateway::{Permission, TopicView};
use tokio::time::timeout;

use super::{Client, Services};
use crate::{
    address::{Address, Naming, Stored, escape},
    fault::{DENIED, Result, UNSUPPORTED},
    router::Registration,
};

/// The broker that deletes an address has failed if it takes longer.
const CLOSING_MAX: Duration = Duration::from_secs(10);
/// How long a change of the metadata may take to arrive at this broker.
pub(super) const ARRIVAL_MAX: Duration = Duration::from_secs(5);

pub(super) fn set(name: &str, value: Option<&str>) -> ConfigChange {
    ConfigChange { name: name.to_owned(), op: value.map_or(ConfigOp::Delete, |value| ConfigOp::Set(value.to_owned())) }
}

pub(super) fn use_key(topic: &str) -> String {
    format!("address/{topic}")
}

impl Services {
    /// Returns whether an address was stored as a topic, or `None` if its topic was created otherwise.
    pub(super) fn is_stored_as_topic(&self, topic: &str) -> Option<bool> {
        match self.cluster.broker.topic_setting(topic, ADDRESS_KIND)?.trim() {
            "topic" => Some(true),
            "queue" => Some(false),
            _ => None,
        }
    }

    pub(super) fn is_closing(&self, topic: &str) -> bool {
        self.cluster
            .broker
            .topic_setting(topic, ADDRESS_CLOSING)
            .is_some_and(|on| on.trim().eq_ignore_ascii_case("true"))
    }

    /// Shows the brokers of the site that a link uses an address.
    pub fn use_address(&self, topic: &str) -> Option<Registration> {
        self.is_stored_as_topic(topic).map(|_| self.router.hold(&use_key(topic)))
    }

    pub(super) async fn set_on_topic(&self, topic: &str, key: &str, value: Option<&str>) -> Result {
        let resource = ConfigResource::Topic(topic.to_owned());
        Ok(self.cluster.client.admin().alter_configs(&resource, &[set(key, value)], false).await?)
    }

    /// Returns false if the metadata does not meet a condition in time.
    pub(super) async fn await_metadata(&self, wait_max: Duration, is_met: impl Fn() -> bool) -> bool {
        let mut changes = self.cluster.broker.changes();
        let _ = timeout(wait_max, async { while !is_met() && changes.changed().await.is_ok() {} }).await;
        is_met()
    }

    /// Keeps two names apart whose topics would be the same, or would collide as `a.b` and `a_b` do.
    fn locate(&self, stored: &mut Stored) -> Result {
        let (broker, has_wildcards) = (&self.cluster.broker, stored.has_wildcards());
        let is_taken = match &mut stored.naming {
            Naming::Mqtt { name, key } if !has_wildcards => {
                let places = self.options.mqtt.as_ref().ok_or_else(|| UNSUPPORTED.because("the broker has no MQTT"))?;
                (stored.topic, *key) = places.place(name).map_err(|cause| DENIED.because(cause))?;
                return Ok(());
            }
            Naming::Lossy => broker.topic_setting(&stored.topic, ADDRESS_NAME).is_some_and(|own| own != stored.name),
            Naming::Same if stored.topic.contains(['.', '_']) => false,
            _ => return Ok(()),
        };
        if is_taken || broker.collides(&stored.topic) || broker.topic(&escape(&stored.name)).is_some() {
            stored.escape();
        }
        Ok(())
    }

    /// Returns the settings of the topic for a new address.
    fn settings_of(&self, stored: &Stored) -> Vec<(&'static str, String)> {
        if !self.cluster.broker.has_stored_queues() || matches!(stored.naming, Naming::Mqtt { .. }) {
            return Vec::new();
        }
        let is_topic = stored.is_topic == Some(true);
        let by_setting = self.options.is_auto_deleted(&stored.name).then_some(0);
        let mut settings = vec![(ADDRESS_KIND, if is_topic { "topic" } else { "queue" }.to_owned())];
        settings.extend((stored.name != stored.topic).then(|| (ADDRESS_NAME, stored.name.clone())));
        let unused_ms = stored.unused_ms.filter(|_| !is_topic).or(by_setting);
        settings.extend(unused_ms.map(|ms| (ADDRESS_UNUSED_MS, ms.to_string())));
        settings
    }
}

impl Client {
    pub fn address(&self, text: &str) -> Result<Address> {
        let mut address = Address::parse(text, &self.services.config.rules)?;
        if let Address::Stored(stored) = &mut address {
            self.services.locate(stored)?;
        }
        Ok(address)
    }

    /// Makes sure that the topic of a rule belongs to this address, or else gives the address another.
    pub(super) async fn claim(&self, stored: &mut Stored, permission: fn(&str) -> Permission<'_>) -> Result {
        let (services, broker) = (&self.services, &self.services.cluster.broker);
        if stored.naming != Naming::Lossy || !broker.has_stored_queues() {
            return Ok(());
        }
        self.authorize(permission(&stored.topic))?;
        self.find_or_create(stored).await?;
        let has_owner = || broker.topic_setting(&stored.topic, ADDRESS_NAME).is_some();
        if !has_owner() {
            services.set_on_topic(&stored.topic, ADDRESS_NAME, Some(&stored.name)).await?;
            services.await_metadata(ARRIVAL_MAX, has_owner).await;
        }
        services.locate(stored)
    }

    /// Returns the topic of an address, which the client must be allowed to use.
    pub(super) async fn find_or_create(&self, stored: &Stored) -> Result<TopicView> {
        let (services, topic) = (&self.services, &stored.topic);
        if services.is_closing(topic)
            && !Box::pin(services.await_metadata(CLOSING_MAX, || !services.is_closing(topic))).await
        {
            Box::pin(services.set_on_topic(topic, ADDRESS_CLOSING, None)).await?;
        }
        match services.cluster.broker.topic(topic) {
            Some(view) => Ok(view),
            None => {
                let new = NewTopic { partitions: Some(1), ..NewTopic::new(topic) };
                let new =
                    services.settings_of(stored).into_iter().fold(new, |new, (key, value)| new.config(key, value));
                Ok(self.access.create(new).await?)
            }
        }
    }
}
