//! Logins, ACLs and quotas for a gateway in this process whose callers have no Kafka client of their own.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tokio::sync::mpsc;

use super::Node;
use crate::{
    api::{BrokerServices, DeviceRequest, LoginWatch, MqttRequest},
    auth::Principal,
    config::{OptionalPort, PortKind},
    metadata::{Operation, ResourceType},
    net::HttpAdmission,
    os::random::Random,
    quota::{ClientQuotas, QuotaKind},
};

/// Applies the broker's ACLs and quotas.
#[derive(Debug)]
pub struct LocalAccess(Arc<BrokerServices>);

impl Node {
    /// Returns the ACLs and the quotas.
    pub fn local_access(&self) -> LocalAccess {
        LocalAccess(self.broker.clone())
    }

    /// Begins to accept ManageDevices. Later calls return a closed receiver.
    pub fn device_requests(&self) -> mpsc::UnboundedReceiver<Box<DeviceRequest>> {
        let (sender, requests) = mpsc::unbounded_channel();
        self.broker.devices.get_or_init(|| sender);
        requests
    }

    /// Begins to accept ManageMqtt. Later calls return a closed receiver.
    pub fn mqtt_requests(&self) -> mpsc::UnboundedReceiver<Box<MqttRequest>> {
        let (sender, requests) = mpsc::unbounded_channel();
        self.broker.mqtt.get_or_init(|| sender);
        requests
    }

    /// Returns the rules by which users are admitted to a port for MQTT, AMQP or STOMP.
    pub fn mqtt_admission(&self, port: &OptionalPort, random: Random) -> HttpAdmission {
        let admission = HttpAdmission::new(port.ways_in.clone(), &port.security.logins, self.broker.clone(), random);
        match port.kind {
            PortKind::Amqp => admission.named(["AMQP password", "AMQP token"]),
            PortKind::Stomp => admission.named(["STOMP password", "STOMP token"]),
            _ => admission.for_mqtt(),
        }
    }
}

impl LocalAccess {
    /// Checks a permission.
    pub fn may(
        &self,
        principal: &str,
        address: IpAddr,
        (operation, resource, name): (Operation, ResourceType, &str),
    ) -> bool {
        self.0.config.authorizer.as_ref().is_none_or(|authorizer| {
            let image = self.0.controller.image();
            Principal::parse(principal).is_some_and(|principal| {
                authorizer.permissions_in(&image, &principal, address).allows(operation, resource, name)
            })
        })
    }

    /// Applies the ACLs on MQTT filters. Returns `None` if those of the topic decide. `applies` gets each filter, and
    /// whether its ACL allows.
    pub fn by_filters(
        &self,
        principal: &str,
        address: IpAddr,
        (operation, topic): (Operation, &str),
        applies: &dyn Fn(&str, bool) -> bool,
    ) -> Option<bool> {
        let (authorizer, image) = (self.0.config.authorizer.as_ref()?, self.0.controller.image());
        authorizer.permissions_in(&image, &Principal::parse(principal)?, address).by_filters(operation, topic, applies)
    }

    #[doc(hidden)]
    pub fn watch_login(&self) -> LoginWatch {
        self.0.watch_login()
    }

    #[doc(hidden)]
    pub fn tenant_of(&self, user: &str) -> Option<Arc<str>> {
        self.0.tenant_of(user)
    }

    /// Returns how often a queue delivers a record.
    pub fn attempts_max(&self, group: &str) -> i32 {
        self.0.groups.share_settings(group).numbers.attempts_max
    }

    /// Shows a receiver of AMQP or STOMP to operators until the result is dropped.
    #[doc(hidden)]
    pub fn list_receiver(&self, receiver: tidemark_wire::queue_admin::QueueReceiver) -> Box<dyn Send + Sync> {
        Box::new(self.0.queues.list_receiver(receiver))
    }

    /// Returns how long a topic keeps its records, unless it has no such limit.
    pub fn retention_ms(&self, topic: &str) -> Option<i64> {
        let settings = self.topic_settings(topic)?;
        (settings.deletes && settings.retention_ms >= 0).then_some(settings.retention_ms)
    }

    /// Returns the settings of a topic on this broker.
    #[doc(hidden)]
    pub fn topic_settings(&self, topic: &str) -> Option<crate::metadata::TopicSettings> {
        let image = self.0.controller.image();
        Some(self.0.controller.topic_settings(&image, &image.topic(topic)?.configs))
    }

    /// Whether any quota applies to a client.
    pub fn has_quotas(&self, user: &str, client_id: &str) -> bool {
        !ClientQuotas::find(&self.0.controller.image(), user, client_id).is_empty()
    }

    /// Charges bytes to `producer_byte_rate` or to `consumer_byte_rate`, and returns the throttle time.
    pub fn charge(&self, user: &str, client_id: &str, is_write: bool, bytes: usize) -> Duration {
        let quotas = ClientQuotas::find(&self.0.controller.image(), user, client_id);
        let quota = quotas.get(if is_write { QuotaKind::Produce } else { QuotaKind::Fetch });
        Duration::from_millis(quota.map_or(0, |quota| self.0.config.quota_usage.charge(quota, bytes as f64)) as u64)
    }
}
