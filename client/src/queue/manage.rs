//! Lists and changes the records of a queue for an operator.

use tidemark_wire::{
    queue::QueueStatus,
    queue_admin::{ManageQueueRequest, ManageQueueResponse},
};

use super::{
    Queue,
    queue::{RESPONSE_WAIT, RETRY_MAX},
    redrive::origin,
};
use crate::{
    ClientError, Event, ReadError, Record,
    cluster::{Creation, Purpose},
};

#[doc(hidden)]
impl Queue {
    /// Sends one of ManageQueue's actions to the leader of a partition that the group has read.
    ///
    /// # Errors
    /// The leader has failed or refused. A change may still have been made.
    pub async fn manage(
        &self,
        of: &QueueStatus,
        action: i8,
        offsets: &[i64],
    ) -> Result<ManageQueueResponse, ClientError> {
        let request = &ManageQueueRequest {
            group_id: self.group.clone(),
            topic_id: of.topic_id,
            partition: of.partition,
            action,
            offsets: offsets.to_vec(),
        };
        let attempt = || async move {
            let (leader, _) = self.client.cluster().leader(&self.topic, of.partition, Creation::Never).await?;
            let mut response = self.call(leader, Purpose::Coordinator, request, RESPONSE_WAIT).await?;
            self.check(response.error_code, response.error_message.take()).map(|()| response)
        };
        self.retry(RETRY_MAX, attempt).await
    }

    /// Passes the dead letters in a topic to `visit` until that returns false. It also gets each letter's queue id and number,
    /// and the offset of its original.
    ///
    /// # Errors
    /// The letters cannot be read.
    pub async fn visit_letters(
        &self,
        dead_letter_topic: &str,
        visit: &mut (dyn FnMut((i64, i64), i64, Record) -> bool + Send),
    ) -> Result<(), ReadError> {
        let mut reader = self.read_letters(dead_letter_topic).await?;
        while let Some(event) = reader.next().await? {
            if let Event::Record(_, letter) = event
                && let Some((queue_id, (number, offset))) = origin(&letter)
                && !visit((queue_id, number), offset, letter)
            {
                break;
            }
        }
        Ok(())
    }
}
