//! Decides the columns of a table from the matching records at both ends of each partition.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidemark_client::{Client, Event, Order, Position, Record, TopicReader, TopicReaderConfig};
use tidemark_query::{AvroSchema, Decoder, Groups, Query, RecordFilter, Row, Type, Value, json};

use crate::{
    ExportConfig, ExportError, Part, Shape, TableRange,
    columns::{Columns, Source, Tree, has_fields},
    kind::{Kind, Votes},
    scan,
    shape::FIELDS_MAX,
};

/// The longest name of a field that gets a column, and the deepest one. Deeper objects stay JSON.
const NAME_BYTES_MAX: usize = 256;
const DEPTH_MAX: usize = 8;
/// The fewest records at each end of a partition, however many partitions share the sample.
const RECORDS_MIN: u64 = 10;
/// The most records that are sampled although they do not match.
const OTHERS_MAX: u64 = 100;
const FETCH_BYTES: usize = 256 << 10;

/// Returns `known` with the fields that the range adds to it. `progress` gets the number of records that were read.
///
/// # Errors
/// The records or their schemas cannot be read.
pub fn sample<'a>(
    client: &'a Client,
    config: &'a ExportConfig,
    range: &'a TableRange,
    known: Option<&'a Shape>,
    progress: &'a (dyn Fn(u64) + Sync),
) -> BoxFuture<'a, Result<Shape, ExportError>> {
    Box::pin(async move {
        let parts: Vec<_> = range.parts.iter().filter(|part| part.offsets() > 0).collect();
        let wanted = config.sample.div_ceil(parts.len().max(1) as u64).max(RECORDS_MIN.min(config.sample));
        let query = config.query_of_cells();
        let samples = [(); 2].map(|()| Sample::new(&query));
        let mut sampler = Sampler {
            client,
            config,
            range,
            query: &query,
            decoder: config.decoder(client),
            samples,
            read: 0,
            progress,
        };
        for &part in &parts {
            if let Some(start) = sampler.read(part, Order::Arrival, Some(wanted)).await? {
                sampler.read(&Part { start, ..part.clone() }, Order::NewestFirst, Some(wanted)).await?;
            }
        }
        if sampler.samples[0].records == 0 && config.wanted_keys().is_some() && !config.query.changes_rows() {
            // The broker has left out the records with other keys.
            sampler.samples[1] = Sample::new(&config.query);
            for part in parts {
                if sampler.samples[1].records < OTHERS_MAX {
                    sampler.read(part, Order::Arrival, None).await?;
                }
            }
        }
        let [matching, others] = sampler.samples;
        // The types are kept for good, so they must not be chosen before any record could be decoded.
        if let Some(Decoder { undecoded, .. }) = sampler.decoder.filter(|decoder| decoder.undecoded.records > 0)
            && config.waits_for_schemas()
            && known.is_none()
            && matching.records + others.records == 0
        {
            return Err(ExportError::Undecoded(undecoded.first));
        }
        // A table without rows gets the columns of the records that do not match, unless it would keep their types.
        let mut sample =
            if matching.records > 0 || known.is_some() || config.is_incremental { matching } else { others };
        let mut shape = sample.shape(known, config.is_incremental);
        if config.is_incremental {
            sample.widen(&mut shape, &query);
        }
        Ok(shape)
    })
}

struct Sampler<'a> {
    client: &'a Client,
    config: &'a ExportConfig,
    range: &'a TableRange,
    /// The query of the cells.
    query: &'a Query,
    decoder: Option<Decoder>,
    /// The records that match, and some of the others.
    samples: [Sample; 2],
    read: u64,
    progress: &'a (dyn Fn(u64) + Sync),
}

impl Sampler<'_> {
    /// Reads until `wanted` records have matched, or else until there are enough others. Returns the position, unless the
    /// part has ended.
    async fn read(
        &mut self,
        part: &Part,
        order: Order,
        mut wanted: Option<u64>,
    ) -> Result<Option<Position>, ExportError> {
        let usual = scan::reading(self.config, self.range, part, order);
        let config = TopicReaderConfig { fetch_bytes: FETCH_BYTES, keys: wanted.and(usual.keys), ..usual };
        let (mut reader, query) = (TopicReader::open(self.client.clone(), &part.topic, config).await?, self.query);
        while wanted.map_or(self.samples[1].records < OTHERS_MAX, |wanted| wanted > 0) {
            let Some(event) = reader.next().await? else { return Ok(None) };
            // The export reports what is missed.
            let Event::Record(partition, mut record) = event else { continue };
            self.read += 1;
            (self.progress)(self.read);
            let mut schema = None;
            if let Some(decoder) = &mut self.decoder {
                let undecoded = decoder.undecoded.records;
                schema = decoder.decode(&part.topic, partition, &mut record).await?;
                if self.config.waits_for_schemas() && decoder.undecoded.records > undecoded {
                    return Ok(None);
                }
            }
            let is_in_time = self.range.timestamps.as_ref().is_none_or(|wanted| wanted.contains(&record.timestamp_ms));
            if self.config.query.changes_rows() {
                let rows = if is_in_time { rows_of(&self.config.query, part, record).await? } else { Vec::new() };
                wanted = wanted.map(|wanted| wanted - u64::from(!rows.is_empty()));
                rows.iter().for_each(|row| self.samples[0].add(query, &Row::new(&part.topic, partition, row), None));
                continue;
            }
            let row = Row::new(&part.topic, partition, &record);
            if is_in_time && query.matches(&row) {
                wanted = wanted.map(|wanted| wanted - u64::from(record.value.is_some()));
                self.samples[0].add(query, &row, schema);
            } else if self.samples[1].records < OTHERS_MAX {
                self.samples[1].add(query, &row, schema);
            }
        }
        Ok(reader.cursor().position(part.partition).filter(|position| position.offset < part.end))
    }
}

/// Returns the rows that a decoded record would give alone.
async fn rows_of(query: &Arc<Query>, part: &Part, record: Record) -> Result<Vec<Record>, ExportError> {
    let (mut filter, mut groups) = (RecordFilter::new(query.clone(), None), Groups::default());
    if !query.is_summary() {
        return Ok(filter.rows(&part.topic, part.partition, record).await?);
    }
    let summarized = filter.summarize(&part.topic, part.partition, record, |reading| {
        if groups.bytes() < FETCH_BYTES {
            groups.add(reading);
        }
    });
    summarized.await?;
    Ok(std::iter::from_fn(|| groups.take_first(query)).collect())
}

#[derive(Default)]
pub(crate) struct Sample {
    records: u64,
    selected: Vec<Votes>,
    fields: Vec<(Vec<String>, Votes)>,
    tree: Tree,
    /// The schema of the last Avro record.
    schema: Option<Arc<AvroSchema>>,
}

impl Sample {
    pub fn new(query: &Query) -> Self {
        let votes = |result: Option<Type>| {
            let mut votes = Votes::default();
            result.filter(|result| *result != Type::Any).into_iter().for_each(|result| votes.state(result));
            votes
        };
        Self {
            selected: query.columns().into_iter().flatten().map(|column| votes(column.result())).collect(),
            ..Self::default()
        }
    }

    pub fn add<'a>(&mut self, query: &'a Query, row: &Row<'a>, schema: Option<Arc<AvroSchema>>) {
        self.records += u64::from(row.record.value.is_some());
        if let Some(schema) = schema.filter(|schema| self.schema.as_ref().is_none_or(|last| !Arc::ptr_eq(last, schema)))
        {
            for (path, stated) in schema.fields() {
                let selected = query.columns().into_iter().flatten().zip(&mut self.selected);
                selected.filter(|(column, _)| column.is_field(&path)).for_each(|(_, votes)| votes.state(stated));
                if has_fields(query) {
                    self.votes(&path).into_iter().for_each(|votes| votes.state(stated));
                }
            }
            self.schema = Some(schema);
        }
        for (column, votes) in query.columns().into_iter().flatten().zip(&mut self.selected) {
            votes.add(&column.evaluate(row));
        }
        if !has_fields(query) || row.record.value.is_none() {
            return;
        }
        match row.members().filter(|_| self.stated(&[]) != Some(Type::Any)) {
            Some(members) => self.add_members(&mut Vec::new(), members),
            None => self.votes(&[]).into_iter().for_each(|votes| votes.add(&row.value())),
        }
    }

    fn add_members(&mut self, path: &mut Vec<String>, members: &[json::Member<'_>]) {
        for (name, text) in members {
            path.push(name.to_string());
            match json::members(text)
                .filter(|inner| !inner.is_empty() && path.len() < DEPTH_MAX && self.stated(path).is_none())
            {
                Some(inner) => self.add_members(path, &inner),
                None => self.votes(path).into_iter().for_each(|votes| votes.add(&Value::from_json(text))),
            }
            path.pop();
        }
    }

    fn find(&self, path: &[String]) -> Option<usize> {
        path.iter().try_fold(&self.tree, |tree, name| tree.members.get(name))?.number
    }

    fn stated(&self, path: &[String]) -> Option<Type> {
        self.fields[self.find(path)?].1.stated()
    }

    /// Returns `None` for a field beyond the limits.
    fn votes(&mut self, path: &[String]) -> Option<&mut Votes> {
        let has_room = self.fields.len() < FIELDS_MAX && path.iter().map(String::len).sum::<usize>() <= NAME_BYTES_MAX;
        let number = self.find(path).or_else(|| {
            self.fields.extend(has_room.then(|| (path.to_vec(), Votes::default())));
            has_room.then(|| *self.tree.at(path).number.insert(self.fields.len() - 1))
        });
        Some(&mut self.fields[number?].1)
    }

    /// Adds columns for the fields whose values have outgrown their types.
    fn widen(&self, shape: &mut Shape, query: &Arc<Query>) {
        let Columns { list, mut names, .. } = Columns::new(query.clone(), shape, false);
        for column in list {
            let votes = match column.source {
                Source::Selected(index) => self.selected.get(index),
                Source::Field(index) => self.find(&shape.fields[index].0).map(|number| &self.fields[number].1),
                _ => None,
            };
            votes.into_iter().for_each(|votes| shape.widen((&column.name, column.kind), votes, &mut names));
        }
    }

    pub fn shape(&mut self, known: Option<&Shape>, is_incremental: bool) -> Shape {
        let mut shape = known.cloned().unwrap_or_default();
        shape.selected.resize(self.selected.len(), None);
        for (kind, votes) in shape.selected.iter_mut().zip(&self.selected) {
            *kind = kind.or(votes.kind(is_incremental)).or((!is_incremental).then_some(Kind::Any));
        }
        for (path, votes) in &self.fields {
            // A null in place of an object needs no column.
            let kind = match votes.kind(is_incremental) {
                None if is_incremental || !self.tree.at(path).members.is_empty() => continue,
                // A line of text may happen to be a number.
                Some(Kind::Text) if path.is_empty() => Kind::Any,
                kind => kind.unwrap_or(Kind::Any),
            };
            if shape.fields.len() < FIELDS_MAX && shape.fields.iter().all(|(other, _)| other != path) {
                shape.fields.push((path.clone(), kind));
            }
        }
        shape
    }
}
