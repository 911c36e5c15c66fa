//! Reads the rows of a summary: exactly for a range, or window by window while the topic grows.

use tidemark_client::Event;
use tidemark_query::Follower;
use tidemark_table::{Report, Summaries, SummaryStep, TableRange};

use super::{Item, Read, Sink, held_back_notes, records::so_far};
use crate::failure::Failure;

impl Read {
    pub(super) async fn summary(&self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let range =
            TableRange::resolve(&self.client, std::slice::from_ref(&self.request.topic), &self.reader_config()).await?;
        sink.notes(held_back_notes(&range).collect()).await?;
        let (offsets, mut left, mut report) =
            (range.offsets(), self.request.max.unwrap_or(u64::MAX), Report::default());
        let mut summaries = Summaries::new(self.client.clone(), self.export_config(false)?, range);
        for steps in 1_u64.. {
            match summaries.step(&mut report).await? {
                _ if left == 0 => break,
                SummaryStep::Read if steps % 16_384 == 0 && summaries.offsets_read() < offsets => {
                    sink.put(Item::Progress(summaries.offsets_read(), offsets)).await?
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
        let Some(filter) = self.filter(true) else { return Ok(()) };
        let mut follower =
            Follower::open(self.client.clone(), &self.request.topic, self.reader_config(), filter).await?;
        let (mut events, mut left, mut goes_on, mut noted) =
            (Vec::new(), self.request.max.unwrap_or(u64::MAX), true, 0);
        while goes_on && left > 0 {
            goes_on = follower.step(&mut events).await?;
            for event in events.drain(..) {
                match event {
                    _ if left == 0 => break,
                    Event::Record(partition, row) => {
                        left -= sink.put(Item::Record(partition, row)).await.map(|()| 1)?
                    }
                    Event::Missed(missed) => sink.put(Item::missed(&missed)).await?,
                }
            }
            if follower.is_caught_up() {
                if follower.failures() > 2 * noted {
                    noted = follower.failures();
                    sink.notes(so_far(&follower.notes())).await?;
                }
                sink.put(Item::Pause).await?;
            }
        }
        sink.notes(follower.notes()).await
    }
}
