//! Makes sure that a retained message which is written to a partition gets into the table, also after a crash.
//!
//! A cluster commits the table before it acknowledges the message. A single broker needs only a stored window that is open
//! before the record, because it reads the log from there when it starts.

use std::sync::Arc;

use tidemark_client::Header;
use tidemark_server_gateway::Keeping;

use super::{collector::Need, marker::Marker, retained::Retained, window::Window};
use crate::{former_rules::PartitionId, message::Message, refusal::Result, table::Urgency};

/// A partition whose window is open.
pub(crate) struct Placement {
    retained: Arc<Retained>,
    topic: String,
    partition: PartitionId,
    marker: Marker,
    /// Where the window ended before the message was written.
    end: i64,
}

impl Retained {
    pub async fn open(self: &Arc<Self>, topic: &str, partition: PartitionId) -> Result<Placement> {
        let marker = self.marker(partition).await?;
        self.meet(topic, partition, Need::Open).await?;
        let end = Window::of(&self.table.rows(), partition).map_or(0, |window| window.offsets.end);
        if self.first_unstored_offset(partition).is_none() {
            self.table.save(Urgency::Durable).await?;
        }
        Ok(Placement { retained: self.clone(), topic: topic.to_owned(), partition, marker, end })
    }

    /// Returns the offset from which a start would read a partition for retained messages.
    pub fn first_unstored_offset(&self, partition: PartitionId) -> Option<i64> {
        Some(Window::decode(&self.table.stored_row(&Window::key(partition))?)?.offsets.end)
    }
}

impl Placement {
    /// Returns the header that the record of a retained message needs.
    pub fn header(&self, scope: &str, message: &Message) -> Header {
        self.marker.header(scope, message)
    }

    /// Resolves when the table has the message at an offset or a later one, and a crash cannot change that.
    pub async fn complete(&self, offset: i64) -> Result {
        let Self { retained, topic, partition, .. } = self;
        retained
            .meet(topic, *partition, if offset < self.end { Need::Rewind(offset) } else { Need::Message(offset) })
            .await?;
        let is_in_log = || {
            retained.first_unstored_offset(*partition).is_some_and(|first| first <= offset)
                && retained.services.cluster.broker.keeping(topic) == Keeping::Lasting
        };
        if retained.table.is_ahead() && !is_in_log() { retained.table.save(Urgency::Durable).await } else { Ok(()) }
    }
}
