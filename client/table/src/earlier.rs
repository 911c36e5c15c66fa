//! Looks before a range for the readings from which `INCREASE` counts, so that a day has the same increase in every range.
//! It goes back in growing steps, until each counter has a reading.

use tidemark_client::{Bound, Client, TopicReaderConfig};
use tidemark_query::RecordFilter;

use crate::{
    ExportConfig, ExportError, Part, TableRange,
    scan::{Found, Scan},
    summary_pass::Rows,
};

const FIRST_STEP_MS: i64 = 3_600_000;
const GROWTH: i64 = 6;

pub(crate) struct Earlier {
    filter: RecordFilter,
    /// The times from `searched_ms` on have been read, and those before `limit_ms` will not be.
    searched_ms: i64,
    limit_ms: i64,
    step_ms: i64,
    /// What the current step still has to read.
    range: Option<TableRange>,
    scan: Option<(Part, Scan)>,
}

impl Earlier {
    /// Returns `None` unless the summary has counters, and its range begins at a time.
    pub fn new(client: &Client, config: &ExportConfig, range: &TableRange) -> Option<Box<Self>> {
        let (Bound::Timestamp(from_ms), true) = (&range.bounds.from, config.query.has_counters()) else { return None };
        let limit_ms = from_ms.saturating_sub(config.query.counter_reach_ms());
        let filter = config.filter(client);
        Some(Box::new(Self {
            filter,
            searched_ms: *from_ms,
            limit_ms,
            step_ms: FIRST_STEP_MS,
            range: None,
            scan: None,
        }))
    }

    /// Returns false when the search has ended. For the rows of a correction, it goes back as far as their counters do.
    pub async fn step(
        &mut self,
        client: &Client,
        config: &ExportConfig,
        of: &TableRange,
        rows: &mut Rows,
    ) -> Result<bool, ExportError> {
        let Some(range) = &mut self.range else { return self.go_back(client, config, of, rows).await };
        let Some((part, scan)) = &mut self.scan else {
            match range.parts.pop() {
                Some(part) if part.offsets() == 0 => {}
                Some(part) => self.scan = Some((part.clone(), Scan::open(client, config, range, &part).await?)),
                None => self.range = None,
            }
            return Ok(true);
        };
        match scan.next(client, (config, range, part), None).await? {
            Some(Found::Record(record)) => {
                self.filter
                    .summarize(&part.topic, part.partition, record, |reading| rows.groups.add_earlier(&reading))
                    .await?;
            }
            // A counter goes on while its readings are lost.
            Some(_) => {}
            None => self.scan = None,
        }
        Ok(true)
    }

    async fn go_back(
        &mut self,
        client: &Client,
        config: &ExportConfig,
        of: &TableRange,
        rows: &mut Rows,
    ) -> Result<bool, ExportError> {
        let only = rows.only.as_ref().map(|(only, _)| &**only);
        let limit_ms = if only.is_some() { self.limit_ms.min(0) } else { self.limit_ms };
        if self.searched_ms <= limit_ms || !rows.groups.seek_earlier(only, self.searched_ms) {
            return Ok(false);
        }
        let from_ms = self.searched_ms.saturating_sub(self.step_ms).max(limit_ms);
        let bounds = TopicReaderConfig {
            from: Bound::Timestamp(from_ms),
            to: Bound::Timestamp(self.searched_ms),
            ..of.bounds.clone()
        };
        self.filter.select_times(Some(from_ms..self.searched_ms));
        let mut range = TableRange::resolve_for(client, &of.topics(), &bounds, &config.query).await?;
        if let Some(cursors) = &rows.follower_at {
            for part in &mut range.parts {
                let reached = cursors.get(part.topic.as_str()).and_then(|cursor| cursor.position(part.partition));
                part.end = part.end.min(reached.map_or(0, |position| position.offset));
            }
        }
        self.range = Some(range);
        self.searched_ms = from_ms;
        self.step_ms *= GROWTH;
        Ok(true)
    }
}
