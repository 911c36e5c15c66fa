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
            let (first, count) = self.new_producer_ids().await?;
            *block = ProducerIdBlock { next: first, end: first + i64::from(count) };
        }
        block.next += 1;
        Ok(block.next - 1)
    }

    /// Waits until the image has every change that was committed before the call. A new block of ids marks that place in
    /// the log, because the controllers of all releases commit one on request.
    #[doc(hidden)]
    pub async fn await_current_image(&self) -> Result<(), ControllerError> {
        if self.role() != Role::Alone {
            let (first, _) = self.new_producer_ids().await?;
            // This cannot fail, because the handle owns the sender.
            let _ = self.image.follow().wait_for(|_| self.image.load().next_producer_id() > first).await;
        }
        Ok(())
    }

    async fn new_producer_ids(&self) -> Result<(i64, i32), ControllerError> {
        match self.role() {
            Role::Alone | Role::Active { .. } => self.take_producer_ids().await,
            Role::Observer { leader } => self.request_producer_ids(leader).await,
        }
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
        let call = self.peers.call(to, MessageKind::Request, request.encode());
        let response = self.unless_replaced(to, call).await.ok_or_else(nobody)?;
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
