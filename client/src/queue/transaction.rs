//! Accepts records together with what a producer writes.

use futures_util::future::try_join_all;
use tidemark_wire::{
    queue::HeldLock,
    queue_links::{AcceptInTransactionRequest, QueueTransaction},
};

use super::{Queue, Receipt, queue::RESPONSE_WAIT};
use crate::{
    ProduceError, Producer,
    cluster::{Creation, Purpose},
};

impl Queue {
    /// Accepts records if the producer's open transaction commits, and otherwise makes them available again. This needs
    /// ClusterAction, and level 2 of the cluster.
    ///
    /// # Errors
    /// A lock has ended, or a broker has failed. The transaction can then only be aborted.
    pub async fn accept_in(&self, producer: &Producer, mut receipts: Vec<Receipt>) -> Result<(), ProduceError> {
        let place = |receipt: &Receipt| (receipt.topic_id, receipt.partition);
        receipts.sort_by_key(|receipt| (place(receipt), receipt.offset));
        let accepted = async {
            let (transaction, mut sent) = (producer.add_share_group(&self.group).await?, Vec::new());
            for receipts in receipts.chunk_by(|one, next| place(one) == place(next)) {
                let (topic_id, partition) = place(&receipts[0]);
                let request = AcceptInTransactionRequest {
                    transaction: QueueTransaction { topic_id, partition, ..transaction.clone() },
                    locks: receipts.iter().map(|&Receipt { offset, token, .. }| HeldLock { offset, token }).collect(),
                };
                sent.push(async move {
                    let (leader, _) = self.client.cluster().leader(&self.topic, partition, Creation::Never).await?;
                    let response = self.call(leader, Purpose::Coordinator, &request, RESPONSE_WAIT).await?;
                    self.check(response.error_code, response.error_message)
                });
            }
            // Each request borrows a connection.
            while !sent.is_empty() {
                try_join_all(sent.split_off(sent.len().saturating_sub(16))).await?;
            }
            Ok(())
        };
        accepted.await.inspect_err(|error| {
            self.client.cluster().invalidate(&self.topic);
            producer.fail_transaction(error);
        })
    }
}
