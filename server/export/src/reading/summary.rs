//! Reads the rows of a summary: exactly for a range, or window by window while the topic grows.

use std::collections::BTreeSet;

use tidemark_client::{Client, Event, TopicReaderConfig};
use tidemark_query::Follower;
use tidemark_table::{Corrected, Report, Summaries, SummaryStep, TableRange};

use super::{Item, Read, Sink, held_back_notes, records::so_far};
use crate::failure::Failure;

impl Read {
    pub(super) async fn summary(&self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let topics = std::slice::from_ref(&self.request.topic);
        let range = TableRange::resolve_for(&self.client, topics, &self.reader_config(), &self.query).await?;
        sink.notes(range.notes().iter().cloned().chain(held_back_notes(&range)).collect()).await?;
        let (offsets, mut left, mut report) =
            (range.offsets(), self.request.max.unwrap_or(u64::MAX), Report::default());
        let mut summaries = Summaries::new(self.client.clone(), self.export_config(false)?, range);
        let mut shown = 0;
        loop {
            match summaries.step(&mut report).await? {
                _ if left == 0 => break,
                SummaryStep::Read if (shown + 16_384..offsets).contains(&summaries.offsets_read()) => {
                    shown = summaries.offsets_read();
                    sink.put(Item::Progress(shown, offsets)).await?
                }
                SummaryStep::Read => {}
                SummaryStep::Row(row) => left -= sink.put(Item::Record(-1, row)).await.map(|()| 1)?,
                SummaryStep::End => break,
            }
        }
        for missed in std::mem::take(&mut report.missed) {
            sink.put(Item::missed(&missed)).await?;
        }
        sink.notes(summaries.older().note().into_iter().chain(report.notes(&self.query)).collect()).await
    }

    pub(super) async fn windows(&self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let Some(mut filter) = self.filter(true) else { return Ok(()) };
        let client = &self.client;
        let topic = &self.request.topic;
        let asked = self.bounds(sink).await?;
        let config = filter.narrow(TopicReaderConfig { from: self.query.with_lead_in(&asked.from), ..asked.clone() });
        let compacted = if self.query.corrects() { compacted_among(client, topic).await } else { BTreeSet::new() };
        let follower = Follower::open(client.clone(), topic, config.clone(), filter).await?;
        let range = TopicReaderConfig { from: asked.from, ..config };
        let mut corrected = Corrected::new(client.clone(), follower, &range, self.schemas.clone(), compacted);
        let (mut events, mut left, mut goes_on, mut noted) =
            (Vec::new(), self.request.max.unwrap_or(u64::MAX), true, 0);
        while goes_on && left > 0 {
            goes_on = corrected.step(&mut events).await?;
            for event in events.drain(..) {
                match event {
                    _ if left == 0 => break,
                    Event::Record(partition, row) => {
                        left -= sink.put(Item::Record(partition, row)).await.map(|()| 1)?
                    }
                    Event::Missed(missed) => sink.put(Item::missed(&missed)).await?,
                }
            }
            if corrected.follower.is_caught_up() {
                if corrected.follower.failures() > 2 * noted {
                    noted = corrected.follower.failures();
                    sink.notes(so_far(&corrected.follower.notes())).await?;
                }
                sink.put(Item::Pause).await?;
            }
        }
        sink.notes(corrected.follower.notes()).await
    }
}

/// A user who may not see the settings is taken to read a topic that is not compacted.
async fn compacted_among(client: &Client, topic: &str) -> BTreeSet<String> {
    let policy = client.admin().describe_topic_configs(topic, &["cleanup.policy"]).await.unwrap_or_default();
    policy
        .into_iter()
        .filter(|entry| entry.value.as_ref().is_some_and(|value| value.contains("compact")))
        .map(|_| topic.to_owned())
        .collect()
}
