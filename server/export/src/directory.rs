//! Exports incrementally. Each round takes the records since the last files, up to an end that is fixed when it begins.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::{Bound, Client, Position, TopicReaderConfig};
use tidemark_table::{ExportConfig, Part, TableRange, glance, topics_matching};
use tokio::time::Instant;

use super::{
    files::{Files, OWN_FOLDER, Place, Settings, VERSION, folder_of, name_and_id},
    part::{Round, Stop},
};
use crate::{failure::Failure, reading::held_back_notes, time};

/// The size at which a file ends.
pub const FILE_BYTES: u64 = 64 << 20;
/// A topic that stays behind is named again after this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);
/// How many topics are looked up at once.
const LOOKUPS_MAX: usize = 8;

/// Hears what one round does.
pub trait Report: Send + Sync {
    /// So many records have been read to choose the columns.
    fn sampled(&self, records: u64);
    /// So many offsets have been read.
    fn exported(&self, offsets: u64);
    fn note(&self, line: &str);
    /// A file is complete. An error ends the round.
    fn published(&self, path: &Path, counts: &[(&str, u64)], bytes: u64) -> Result<(), Failure>;
}

pub struct Directory<F> {
    pub client: Client,
    pub pattern: String,
    pub range: TopicReaderConfig,
    pub config: ExportConfig,
    pub options: BTreeMap<String, String>,
    pub files: F,
    /// Gets the number of offsets that a round will read.
    pub report: Box<dyn Fn(u64) -> Box<dyn Report> + Send + Sync>,
    /// For the next file of a partition: how far nothing has matched, and since when.
    pub passed: HashMap<String, (Position, Instant)>,
    /// When each topic was last named because it cannot be exported. With `config.passes_missed`, that ends no round.
    pub stuck: HashMap<String, Instant>,
    /// Whether it has passed missed records that the user has not allowed.
    pub has_left_out: Arc<AtomicBool>,
}

impl<F: Files> Directory<F> {
    /// Exports what is new. A first round leaves nothing for later ones.
    pub async fn round(&mut self, is_first: bool) -> Result<(), Failure> {
        let mut topics = topics_matching(&self.client, &self.pattern).await?;
        let config =
            ExportConfig { query: self.config.query.for_topics(&self.client, &topics).await?, ..self.config.clone() };
        'round: loop {
            let Some((mut round, starts)) = self.begin(&mut topics, config.clone(), is_first).await? else { continue };
            let mut result = Ok(());
            for (part, start) in round.range.parts.clone().into_iter().zip(starts) {
                match self.export_part(&mut round, part.clone(), start).await {
                    Ok(()) => {}
                    Err(Stop::Overtaken) => continue 'round,
                    Err(Stop::Topic(failure) | Stop::Output(failure)) if failure.is_temporary() => {
                        return result.and(Err(failure));
                    }
                    Err(Stop::Topic(failure)) if config.passes_missed => {
                        self.warn(&*round.meter, &part.topic, &failure)
                    }
                    // A problem of one site must not hold back the others.
                    Err(Stop::Topic(failure) | Stop::Output(failure)) => result = result.and(Err(failure)),
                }
                round.done += part.offsets();
            }
            return result;
        }
    }

    /// Returns a round with the start of each part's next file, unless another export has changed the settings meanwhile.
    async fn begin(
        &mut self,
        topics: &mut Vec<String>,
        config: ExportConfig,
        is_first: bool,
    ) -> Result<Option<(Round, Vec<i64>)>, Failure> {
        let (number, known) = self.files.settings().await?;
        let from_ms = self.agree(known.as_ref())?;
        let from = from_ms.filter(|_| known.is_none()).map_or(Bound::Earliest, Bound::Timestamp);
        let mut range = self.resolve(topics, &TopicReaderConfig { from, ..self.range.clone() }, &config).await?;
        let mut settings = known.clone().unwrap_or_else(|| self.first_settings(from_ms, &range));
        let starts = self.resume(&mut range, &settings).await?;
        let meter = (self.report)(range.offsets());
        if is_first && matches!(self.range.from, Bound::Timestamp(ms) if Some(ms) != from_ms) {
            let start = from_ms.map_or("the earliest record".to_owned(), time::format);
            meter.note(&format!("--from counts only in the first export into a directory, which began at {start}"));
        }
        held_back_notes(&range).filter(|_| is_first).for_each(|note| meter.note(&note));
        let old = settings.clone();
        // The first types are kept for good, so all partitions have a say in them. Later, each file adds its own columns.
        if range.offsets() > 0 && (settings.columns.is_none() || config.has_large_sample()) {
            let progress = |records| meter.sampled(records);
            settings.columns = Some(glance(&self.client, &config, &range, settings.columns.as_ref(), &progress).await?);
        }
        let mut round = Round { config, range, settings: old, number, meter, done: 0, is_first };
        if !self.change_settings(&mut round, settings).await? {
            return Ok(None);
        }
        if known.is_none() && starts.iter().any(|start| *start > 0) {
            let own = self.files.path(OWN_FOLDER);
            round.meter.note(&format!(
                "warning: {} was missing, so new files may have other columns than the old ones",
                own.display()
            ));
        }
        Ok(Some((round, starts)))
    }

    /// With `config.passes_missed`, it drops the topics that cannot be read, such as one that was deleted a moment ago.
    async fn resolve(
        &mut self,
        topics: &mut Vec<String>,
        bounds: &TopicReaderConfig,
        config: &ExportConfig,
    ) -> Result<TableRange, Failure> {
        let client = self.client.clone();
        let resolve = async |topics: &[String]| -> Result<TableRange, Failure> {
            let mut range = TableRange::resolve_for(&client, topics, bounds, &config.query).await?;
            range.seek(&client, config).await?;
            Ok(range)
        };
        match resolve(topics).await {
            Err(failure) if config.passes_missed && !failure.is_temporary() => {}
            resolved => return resolved,
        }
        for topic in std::mem::take(topics) {
            match resolve(std::slice::from_ref(&topic)).await {
                Ok(_) => topics.push(topic),
                Err(failure) => self.warn(&*(self.report)(0), &topic, &failure),
            }
        }
        resolve(topics).await
    }

    fn warn(&mut self, meter: &dyn Report, topic: &str, failure: &Failure) {
        self.has_left_out.store(true, Relaxed);
        if self.stuck.get(topic).is_none_or(|named| named.elapsed() >= WARNING_INTERVAL) {
            self.stuck.insert(topic.to_owned(), Instant::now());
            meter.note(&format!("warning: topic {topic} stays behind, and the others go on: {failure}"));
        }
    }

    /// Returns false if another export has been faster.
    pub(crate) async fn change_settings(&mut self, round: &mut Round, settings: Settings) -> Result<bool, Failure> {
        if round.number > 0 && settings == round.settings {
            return Ok(true);
        } else if !self.files.add_settings(round.number + 1, &settings).await? {
            return Ok(false);
        }
        let old = std::mem::replace(&mut round.settings, settings).columns.unwrap_or_default();
        round.number += 1;
        round
            .settings
            .columns
            .iter()
            .flat_map(|columns| columns.changes_since(&old))
            .for_each(|note| round.meter.note(&note));
        Ok(true)
    }

    fn first_settings(&self, from_ms: Option<i64>, range: &TableRange) -> Settings {
        let mut starts = BTreeMap::<_, BTreeMap<_, _>>::new();
        for part in &range.parts {
            starts.entry(name_and_id(part)).or_default().insert(part.partition, part.start.offset);
        }
        Settings {
            version: VERSION,
            options: self.options.clone(),
            from_ms,
            starts,
            columns: None,
            births: BTreeMap::new(),
        }
    }

    /// Returns the time at which the first export began, after checking that the options are still the same.
    fn agree(&self, known: Option<&Settings>) -> Result<Option<i64>, Failure> {
        let own_ms = if let Bound::Timestamp(ms) = self.range.from { Some(ms) } else { None };
        let Some(known) = known else { return Ok(own_ms) };
        let mut names = known.options.keys().chain(self.options.keys());
        if let Some(name) = names.find(|name| known.options.get(*name) != self.options.get(*name)) {
            let earlier =
                known.options.get(name).map_or(format!("without {name}"), |value| format!("with {name} {value}"));
            let failure = Failure::new(format!("the files in this directory were exported {}", earlier.trim_end()));
            return Err(failure.next("use the same options, or another directory"));
        }
        Ok(known.from_ms)
    }

    /// Moves each part behind its files. Returns the start in the name of its next file.
    async fn resume(&self, range: &mut TableRange, settings: &Settings) -> Result<Vec<i64>, Failure> {
        let topics = range.parts.chunk_by_mut(|one, other| one.topic == other.topic);
        stream::iter(topics).map(|parts| self.resume_topic(parts, settings)).buffered(LOOKUPS_MAX).try_concat().await
    }

    async fn resume_topic(&self, parts: &mut [Part], settings: &Settings) -> Result<Vec<i64>, Failure> {
        let folder = folder_of(&parts[0])?;
        for part in &mut *parts {
            if let Some(first) = settings.starts.get(&folder).and_then(|firsts| firsts.get(&part.partition)) {
                part.start = Position { topic_id: part.start.topic_id, ..Position::at(*first) };
            }
        }
        let (positions, mut starts) = (self.files.positions(&folder, parts).await?, Vec::with_capacity(parts.len()));
        for part in parts {
            let stored = positions.get(&part.partition).copied();
            let start = stored.map_or(0, |position| position.offset);
            let passed = self.passed.get(&Place { folder: &folder, partition: part.partition, start }.name());
            part.start = passed.map(|(position, _)| *position).or(stored).unwrap_or(part.start);
            starts.push(start);
        }
        Ok(starts)
    }
}
