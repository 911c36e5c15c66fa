//! What some records show about the fields of a table, and the shape that follows from it.

use std::sync::Arc;

use tidemark_query::{AvroSchema, Query, Row, Type, Value, json};

use crate::{
    ExportConfig, Format, Shape,
    columns::{Columns, Source, Tree},
    kind::{Kind, Votes},
    shape::FIELDS_MAX,
};

/// The longest name of a field that gets a column, and the deepest one. Deeper objects stay JSON.
const NAME_BYTES_MAX: usize = 256;
const DEPTH_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Sample {
    pub records: u64,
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
                if query.has_all_fields() {
                    self.votes(&path).into_iter().for_each(|votes| votes.state(stated));
                }
            }
            self.schema = Some(schema);
        }
        for (column, votes) in query.columns().into_iter().flatten().zip(&mut self.selected) {
            votes.add(&column.evaluate(row));
        }
        if !query.has_all_fields() || row.record.value.is_none() {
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

    /// Returns `known` with the columns that these records add to it. `query` is that of the cells.
    pub fn shape(&mut self, known: Option<&Shape>, config: &ExportConfig, query: &Arc<Query>) -> Shape {
        let mut shape = self.with_new_fields(known, config.is_incremental);
        if shape.time.is_none() && query.has_all_fields() && query.payload_time().is_some() {
            shape.time = Some(Columns::new(query.clone(), &shape, false).names.add("_time"));
        }
        if config.format == Format::Parquet {
            split_nanoseconds(&mut shape, known, query);
        }
        if config.is_incremental {
            self.widen(&mut shape, query);
        }
        shape
    }

    /// Like [`Self::shape`], but only fields that have had a value get a column, and no field gets a second one.
    pub fn new_columns(&mut self, known: &Shape, config: &ExportConfig, query: &Arc<Query>) -> Shape {
        let mut shape = self.with_new_fields(Some(known), true);
        if config.format == Format::Parquet {
            split_nanoseconds(&mut shape, Some(known), query);
        }
        shape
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

    fn with_new_fields(&mut self, known: Option<&Shape>, is_incremental: bool) -> Shape {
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

/// Gives each new column with nanoseconds the type of microseconds, and a further column with the whole count.
fn split_nanoseconds(shape: &mut Shape, known: Option<&Shape>, query: &Arc<Query>) {
    let Columns { list, mut names, .. } = Columns::new(query.clone(), shape, false);
    for column in list.into_iter().filter(|column| column.kind == Kind::Nanos) {
        match column.source {
            Source::Selected(index) if known.and_then(|known| *known.selected.get(index)?).is_none() => {
                shape.selected[index] = Some(Kind::Micros);
            }
            Source::Field(index) if known.is_none_or(|known| index >= known.fields.len()) => {
                shape.fields[index].1 = Kind::Micros
            }
            _ => continue,
        }
        shape.add_further(&column.name, Kind::Count, &mut names);
    }
}
