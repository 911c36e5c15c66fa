//! Writes pairs of source and target offsets to MirrorMaker 2's offset-syncs topic. After a restart they translate the
//! offsets of consumer groups that are behind the mirror.

use std::{collections::HashMap, future::pending, time::Duration};

use tidemark_client::Producer;
use tokio::time::sleep;

use super::{mm2_records::OffsetSync, schedule::Schedule};
use crate::relay::{clients::send_all, error::FlowError, session::Session, state::PartitionKey};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct OffsetSyncWriter<'a> {
    session: &'a Session<'a>,
    producer: Option<Producer>,
    /// The source offset of each partition's latest sync.
    written: HashMap<PartitionKey, i64>,
}

impl<'a> OffsetSyncWriter<'a> {
    pub fn new(session: &'a Session<'a>) -> Self {
        Self { session, producer: None, written: HashMap::new() }
    }

    pub async fn run(&mut self) -> ! {
        if self.session.config.offset_syncs.is_none() {
            pending::<!>().await
        }
        let mut schedule =
            Schedule::new("write offset syncs (offset-syncs.topic.location)", INTERVAL, &self.session.config.target);
        loop {
            let result = self.write().await;
            sleep(schedule.pause_after(result)).await;
        }
    }

    /// Writes the syncs for the records that were committed since the last call.
    pub async fn write(&mut self) -> Result<(), FlowError> {
        let Session { config, source, target, stored, table, .. } = self.session;
        let Some(config) = &config.offset_syncs else { return Ok(()) };
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => {
                let cluster = if config.is_on_target { target } else { source };
                cluster.ensure(&config.topic).await?;
                cluster.record_producer()
            }
        };
        let (mut records, mut latest) = (Vec::new(), Vec::new());
        for (key, partition) in table.lock().iter() {
            // Readers take an older pair for a rewind, so a session begins with the last record of the previous one.
            let previous = stored.positions.get(key).filter(|stored| stored.since_ms == partition.position.since_ms);
            let resumed = previous.and_then(|stored| stored.last).map(|last| last.source_end() - 2);
            let samples = partition.offsets.samples(self.written.get(key).copied().or(resumed), config.lag_max);
            latest.extend(samples.last().map(|(upstream, _)| (key.clone(), *upstream)));
            records.extend(samples.into_iter().map(|(upstream, downstream)| {
                let topic = partition.source.name.clone();
                OffsetSync { topic, partition: key.1, upstream, downstream }.encode(&config.topic.name)
            }));
        }
        send_all(&producer, records).await?;
        self.written.extend(latest);
        self.producer = Some(producer);
        Ok(())
    }
}
