//! Writes a single record. Inside a broker, the records of different users share batches.

use std::sync::Arc;

use tidemark_client::{ProduceError, ProducerRecord, RecordPosition};
use tidemark_server_gateway::{Access, Actor, LocalCluster, Permission};

use super::Bridge;

/// The client id of a bridge inside a broker, by which a quota can address it.
pub const EMBEDDED_CLIENT_ID: &str = "tidemark-http";
/// A larger value fills a batch well enough.
const SHARED_BYTES_MAX: usize = 16 << 10;

impl Bridge {
    pub(crate) async fn append(&self, record: ProducerRecord) -> Result<RecordPosition, ProduceError> {
        let bytes = record.value.as_ref().map_or(0, |value| value.len());
        if bytes <= SHARED_BYTES_MAX
            && let Some((cluster, access)) = self.shared_access(&record.topic).await
            && let Ok(permit) = access.permit(record.topic.clone(), bytes).await
        {
            return cluster.append(permit.admit(record)).await?.await;
        }
        let partitions = self.partitions_of(&record.topic);
        self.session.producer.queue_among(record, partitions).await?.await
    }

    /// Inside a broker, returns the number of partitions that a topic has now. A client's metadata can be minutes old.
    pub(crate) fn partitions_of(&self, topic: &str) -> Option<i32> {
        Some(self.broker.as_ref()?.topic(topic)?.partitions)
    }

    /// The caller's own client handles a denial, a new topic and a quota, so that its responses are the same on all
    /// routes. Anonymous callers share one client anyway.
    async fn shared_access(&self, topic: &str) -> Option<(&LocalCluster, Access)> {
        let is_user = !Arc::ptr_eq(&self.session, self.sessions.own()) && self.session.principal.starts_with("User:");
        let broker = self.broker.as_ref().filter(|_| is_user)?;
        let actor = Actor { principal: self.session.principal.clone(), address: self.session.address };
        broker.topic(topic).filter(|_| !broker.has_quotas(&actor, EMBEDDED_CLIENT_ID))?;
        // The box keeps the future of each post small.
        let connect = || {
            Box::pin(LocalCluster::connect_within(broker.clone(), self.stopping.clone(), self.config.delivery_timeout))
        };
        let cluster = self.cluster.get_or_try_init(connect).await.ok()?;
        let access = Access::new(cluster.clone(), actor, EMBEDDED_CLIENT_ID.to_owned());
        access.may(Permission::Write(topic)).then_some((cluster, access))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::future::try_join_all;
    use tidemark_devices::{DeviceService, DevicesConfig, TopicTemplate};
    use tidemark_server_gateway::{credential, fake::FakeBroker};

    use super::*;
    use crate::{BridgeConfig, DeviceRoutes, Embedding};

    /// Returns the number of batches in which one post of each of three users arrives. The fake does not check the
    /// users' own clients.
    async fn batches(broker: &Arc<FakeBroker>) -> usize {
        let topics = TopicTemplate::parse("hono.{kind}").unwrap();
        let config = DevicesConfig { topics, payload_bytes_max: 0, body_bytes_max: 0, ack_timeout: Duration::ZERO };
        let devices = Some(DeviceRoutes { service: DeviceService::new(broker.clone(), config), is_exclusive: false });
        let (client, (_stop, stopping)) = (broker.cluster().await.client.clone(), tokio::sync::watch::channel(false));
        let embedding = Embedding { devices, ..Embedding::default() };
        let (bridge, mut users) =
            (Bridge::new(client, BridgeConfig::default(), embedding, Arc::new(String::new), stopping), Vec::new());
        for name in ["a", "b", "c"] {
            let login = bridge.sessions.log_in(&**broker, credential(name, b"secret"), FakeBroker::user(name).address);
            users.push(bridge.with_session(login.await.unwrap().0));
        }
        broker.create("t");
        users[0].append(ProducerRecord::new("t")).await.unwrap();
        try_join_all(users.iter().map(|user| user.append(ProducerRecord::new("t")))).await.unwrap();
        broker.state().logs.remove("t").unwrap().len() - 1
    }

    #[tokio::test(start_paused = true)]
    async fn users_share_a_batch_unless_they_are_denied_or_have_a_quota() {
        let broker = FakeBroker::new();
        assert_eq!(batches(&broker).await, 1);
        broker.state().denied = vec![("b", Permission::Write("t"))];
        assert_eq!(batches(&broker).await, 2);
        broker.state().pause = Duration::from_secs(1);
        assert_eq!(batches(&broker).await, 3);
    }
}
