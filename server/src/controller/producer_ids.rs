//! Allocates producer ids from a block in memory, which a broker requests from the controller.
//!
//! A block is committed before its first id is used. No id is therefore used twice, but a restart leaves a gap.

use super::{
    controller::Controller,
    error::ControllerError,
    log::ProposeError,
    message::{ControllerReply, RejectionReason, Request},
    peers::MessageKind,
    role::Role,
};
use crate::metadata::MetadataRecord;

/// The number of ids in a block (Kafka `ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
const BLOCK_SIZE: i32 = 1000;

/// The unused part of the current block.
#[derive(Debug, Default)]
pub(super) struct ProducerIdBlock {
    next: i64,
    end: i64,
}

impl Controller {
    /// Returns a producer id that has never been used.
    ///
    /// # Errors
    /// The log failed, or no controller is available.
    pub async fn allocate_producer_id(&self) -> Result<i64, ControllerError> {
        let mut block = self.producer_ids.lock().await;
        if block.next == block.end {
            let (first, count) = match self.role() {
                Role::Alone | Role::Active { .. } => self.take_producer_ids().await?,
                Role::Observer { leader } => self.request_producer_ids(leader).await?,
            };
            *block = ProducerIdBlock { next: first, end: first + i64::from(count) };
        }
        block.next += 1;
        Ok(block.next - 1)
    }

    /// Commits a new block, and returns its first id and its size.
    pub(super) async fn take_producer_ids(&self) -> Result<(i64, i32), ControllerError> {
        let _guard = self.lock_changes().await?;
        let first = self.image.load().next_producer_id();
        self.commit(&[MetadataRecord::ProducerIds { next_producer_id: first + i64::from(BLOCK_SIZE) }]).await?;
        Ok((first, BLOCK_SIZE))
    }

    async fn request_producer_ids(&self, leader: Option<i32>) -> Result<(i64, i32), ControllerError> {
        let nobody = || ProposeError::NotController { leader: None };
        let image = self.image.load();
        let (to, me) = leader.zip(image.broker(self.config.node_id)).ok_or_else(nobody)?;
        let request = Request::TakeProducerIds { broker_id: me.id, incarnation: me.incarnation };
        let response = self.peers.call(to, MessageKind::Request, request.encode()).await;
        match response.map(|response| ControllerReply::decode(&response)) {
            Ok(Ok(ControllerReply::ProducerIds { first, count })) if first >= 0 && count > 0 => Ok((first, count)),
            Ok(Ok(ControllerReply::Refused(RejectionReason::NotController { leader }))) => {
                Err(ProposeError::NotController { leader }.into())
            }
            Ok(Ok(ControllerReply::Refused(RejectionReason::Failed(why)))) => Err(ProposeError::Storage(why).into()),
            _ => Err(nobody().into()),
        }
    }
}
