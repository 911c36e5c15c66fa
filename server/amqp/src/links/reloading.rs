//! Reads a subscriber's message from the log again. Memory keeps only the place of a large unsettled message, so a subscriber
//! can receive any amount before it acknowledges.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_client::{Isolation, ReadError};
use tidemark_server_gateway::GuardedRecord;

use super::Services;
use crate::{
    fault::Result,
    message::{Message, Restored},
    outlet::{Outlet, WORK},
};

impl Services {
    /// Replaces the place of a waiting message by the message, or drops one that has left the log.
    pub(super) fn reload(self: &Arc<Self>, outlet: Arc<Outlet>, number: u64, place: Bytes) {
        let services = self.clone();
        self.cluster.spawn(Box::pin(async move {
            match services.read_again(&place, outlet.filter.hono.is_some()).await {
                Ok(bytes) => {
                    (services.dropped)(bytes.is_none().into());
                    outlet.inbox.lock().finish_reload(number, bytes);
                    outlet.flags.raise(WORK);
                }
                Err(fault) => outlet.fail(fault),
            }
        }));
    }

    async fn read_again(&self, place: &[u8], is_hono: bool) -> Result<Option<Bytes>> {
        let place = Message::parse(place)?;
        let Some((topic, partition, offset, timestamp_ms)) = place.place() else { return Ok(None) };
        let fetched = match self.reading.fetch_existing(topic, partition, offset, 1, Isolation::ReadCommitted).await {
            Err(ReadError::OffsetOutOfRange { .. }) => return Ok(None),
            Err(_) if self.cluster.broker.topic(topic).is_none() => return Ok(None),
            fetched => fetched?,
        };
        let record = fetched.records().next().transpose()?;
        let same = record.filter(|record| (record.offset, record.timestamp_ms) == (offset, timestamp_ms));
        let failures = place.failures().try_into().unwrap_or(i16::MAX);
        Ok(same.map(|record| Restored::of(&GuardedRecord::new(topic, partition, record), failures, 0, is_hono).bytes))
    }
}
