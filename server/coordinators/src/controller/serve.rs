//! Handles the requests of brokers, and runs the controller's periodic work.

use uuid::Uuid;

use super::{
    controller::Controller,
    error::ControllerError,
    log::ProposeError,
    message::{ControllerReply, Leadership, RejectionReason, Request},
    reports,
    role::Role,
};
use crate::metadata::{Image, MetadataRecord};

impl Controller {
    /// Responds to a broker's message. A message that is malformed or names another sender is rejected.
    pub async fn serve(&self, from: i32, message: &[u8]) -> Vec<u8> {
        let response = match Request::decode(message) {
            Err(error) => ControllerReply::Refused(RejectionReason::Failed(error.to_string())),
            Ok(request) if request.broker_id() != from => ControllerReply::Refused(RejectionReason::Failed(
                "the request names another broker than its sender".into(),
            )),
            Ok(request) => {
                // A change can take longer than a session timeout, so the session is renewed before and after it.
                let incarnation = request.incarnation();
                self.sessions().renew(from, incarnation, self.now_ms());
                let response = self.handle(request).await.unwrap_or_else(refusal);
                self.sessions().renew(from, incarnation, self.now_ms());
                response
            }
        };
        response.encode()
    }

    async fn handle(&self, request: Request) -> Result<ControllerReply, ControllerError> {
        match request {
            Request::Register(registration) => self.register(&registration).await,
            Request::Heartbeat(heartbeat) => self.heartbeat(&heartbeat).await,
            Request::Report { broker_id, incarnation, leaderships } => {
                self.report(broker_id, incarnation, &leaderships).await
            }
            Request::TakeProducerIds { broker_id, incarnation } => {
                if !self.is_registered(broker_id, incarnation) {
                    return Ok(ControllerReply::Refused(RejectionReason::NotRegistered));
                }
                let (first, count) = self.take_producer_ids().await?;
                Ok(ControllerReply::ProducerIds { first, count })
            }
            Request::Capacity { broker_id, incarnation, replicas_max } => {
                let _guard = self.lock_changes().await?;
                if !self.is_registered(broker_id, incarnation) {
                    return Ok(ControllerReply::Refused(RejectionReason::NotRegistered));
                }
                self.commit(&[MetadataRecord::BrokerCapacity { broker_id, replicas_max }]).await?;
                Ok(ControllerReply::Done)
            }
            Request::File { broker_id, incarnation, file } => {
                let _guard = self.lock_changes().await?;
                if !self.is_registered(broker_id, incarnation) {
                    return Ok(ControllerReply::Refused(RejectionReason::NotRegistered));
                }
                self.store_file(broker_id, file).await.map(|()| ControllerReply::Done)
            }
            Request::ReplaceReplica { incarnation, topic_id, partition, replica } => {
                if !self.is_registered(replica.broker_id, incarnation) {
                    return Ok(ControllerReply::Refused(RejectionReason::NotRegistered));
                }
                self.replace_replica(topic_id, partition, replica).await.map(|()| ControllerReply::Done)
            }
        }
    }

    fn is_registered(&self, broker_id: i32, incarnation: Uuid) -> bool {
        self.image.load().broker(broker_id).is_some_and(|known| known.incarnation == incarnation)
    }

    /// Commits a leader's report about its partitions.
    async fn report(
        &self,
        broker_id: i32,
        incarnation: Uuid,
        leaderships: &[Leadership],
    ) -> Result<ControllerReply, ControllerError> {
        let _guard = self.lock_changes().await?;
        if !self.is_registered(broker_id, incarnation) {
            return Ok(ControllerReply::Refused(RejectionReason::NotRegistered));
        }
        let mut image = Image::clone(&self.image.load());
        let mut records = Vec::new();
        for leadership in leaderships {
            let planned = reports::plan(&image, broker_id, leadership);
            planned.iter().for_each(|record| image.apply(record));
            records.extend(planned);
        }
        self.commit(&records).await?;
        Ok(ControllerReply::Done)
    }

    /// Fences brokers with expired sessions, replicates Tidemark's own topics, and periodically moves leaderships to the
    /// preferred replicas. The brokers of a cluster call it about twice a second. It has an effect only on the active
    /// controller.
    pub async fn tick(&self) {
        if !matches!(self.role(), Role::Active { .. }) {
            return;
        }
        if let Err(error) = self.fence_expired().await {
            tracing::warn!(%error, "cannot fence the brokers whose sessions have expired");
        }
        self.balance();
        self.grow_own_topics().await;
    }
}

fn refusal(error: ControllerError) -> ControllerReply {
    ControllerReply::Refused(match error {
        ControllerError::Propose(ProposeError::NotController { leader }) => RejectionReason::NotController { leader },
        other => RejectionReason::Failed(other.to_string()),
    })
}
