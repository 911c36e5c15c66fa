//! Copies the responses of the devices at edges into their tenants' topics in the core, where Hono's applications read
//! them. The leader of the registry does this, and a stamp on each record keeps its successor from repeating one.
//!
//! ```text
//! r/TOPIC-ID/PARTITION   the next offset to copy from an edge's topic, in the topic of claims
//! ```

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{BatchEvent, Fetched, Position, ProducerRecord, ReadError, wire::own_topics::DEVICES};
use tidemark_server_gateway::TopicView;
use tokio::{sync::Notify, time::sleep};

use super::{Router, header};
use crate::{config::RESPONSE, error::Result, registry::Registry};

const PAUSE: Duration = Duration::from_secs(1);
const JOB: &str = "the responses from an edge cannot be copied";

/// The copy of an edge's topic of responses.
#[derive(PartialEq, Eq)]
struct Source {
    view: TopicView,
    edge: String,
    target: String,
}

impl Source {
    fn key(&self, partition: i32) -> String {
        format!("r/{}/{partition}", self.view.id.simple())
    }
}

impl Router {
    pub(super) async fn copy_responses(self: Arc<Self>) {
        let mut reader = self.reader();
        let (tenants, mut metadata, mut sources, mut is_stale) =
            (Arc::new(Notify::new()), self.cluster.broker.changes(), BTreeMap::new(), true);
        let _listening = self.registry.changes.listen(Registry::ANY_TENANT.to_owned(), &tenants);
        loop {
            if std::mem::take(&mut is_stale)
                && let Some(current) = Some(self.response_sources()).filter(|current| *current != sources)
            {
                while self.claims.refresh().await.is_err() {
                    sleep(PAUSE).await;
                }
                sources = current;
                reader.cancel();
                reader.retain(|_, _| false);
                for (topic, source) in &sources {
                    (0..source.view.partitions)
                        .for_each(|index| reader.seek(topic, index, self.response_position(source, index)));
                }
            }
            let event = tokio::select! {
                biased;
                () = tenants.notified() => None,
                Ok(()) = metadata.changed() => None,
                event = reader.next() => Some(event),
            };
            match event.as_ref().and_then(|event| Some((event, sources.get(event.topic())?))) {
                None => is_stale = true,
                Some((BatchEvent::Batches(fetched), source)) => {
                    if let Err(error) = self.copy_fetched(source, fetched).await {
                        self.note_failure(JOB, &error);
                        reader.seek(
                            &fetched.topic,
                            fetched.partition,
                            self.response_position(source, fetched.partition),
                        );
                        sleep(PAUSE).await;
                    }
                }
                // The stamps keep the responses from being copied twice.
                Some((
                    BatchEvent::Failed { topic, partition, error: ReadError::OffsetOutOfRange { earliest, .. } },
                    source,
                )) => reader.seek(
                    topic,
                    *partition,
                    Position { topic_id: Some(source.view.id), ..Position::at(*earliest) },
                ),
                Some((BatchEvent::Failed { error, .. }, _)) => {
                    self.note_failure(JOB, error);
                    sleep(PAUSE).await;
                }
                Some(_) => {}
            }
        }
    }

    fn response_sources(&self) -> BTreeMap<String, Source> {
        let broker = &self.cluster.broker;
        let tenants = if broker.topic(DEVICES.name).is_some_and(|own| own.is_led_here) {
            self.registry.tenants()
        } else {
            Vec::new()
        };
        let sources = tenants.iter().filter_map(|tenant| {
            let (edge, target) = (tenant.edge()?.to_owned(), self.config.topics.name(RESPONSE, &tenant.id));
            let topic = broker.copy_from_edge(&edge, &target);
            let view = TopicView { is_led_here: false, ..broker.topic(&target).and(broker.topic(&topic))? };
            Some((topic, Source { view, edge, target }))
        });
        sources.collect()
    }

    fn response_position(&self, source: &Source, partition: i32) -> Position {
        let stored = self.claims.rows().get(&source.key(partition)).and_then(|row| row.first_chunk().copied());
        Position { topic_id: Some(source.view.id), offset: stored.map_or(0, i64::from_be_bytes), leader_epoch: None }
    }

    async fn copy_fetched(&self, source: &Source, fetched: &Fetched) -> Result {
        let (key, mut records) = (source.key(fetched.partition), Vec::new());
        let skipped =
            |error: &ReadError| tracing::warn!(%error, "responses from an edge cannot be read, and are skipped");
        for record in fetched.records().filter_map(|record| record.inspect_err(skipped).ok()) {
            // An edge answers only for the tenants that the core has given to it.
            let tenant = header(&record, "tenant_id").and_then(|id| self.registry.tenant(id));
            if tenant.is_some_and(|tenant| tenant.edge() == Some(&source.edge)) {
                let copy = ProducerRecord {
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                    ..ProducerRecord::default()
                };
                records.push((format!("{key}/{}/{}", record.offset, record.timestamp_ms), copy));
            }
        }
        self.append_once(&source.target, &[], records).await?;
        self.claims.create().await?;
        self.claims.put(key, Some(fetched.next_offset.to_be_bytes().to_vec().into())).await?.await?;
        Ok(())
    }
}
