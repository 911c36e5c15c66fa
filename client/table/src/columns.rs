//! The columns of a table, and the cells that a record has in them.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tidemark_query::{Query, Row, Value, json};

use crate::kind::Kind;

/// The most fields that get a column.
pub(crate) const FIELDS_MAX: usize = 1000;

/// What a sample has decided about a table. An incremental export stores it as JSON, and only adds fields to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// The type of each item in the query's list of columns.
    pub(crate) selected: Vec<Kind>,
    /// The path of each field in the values. The empty path stands for a value that is not an object.
    pub(crate) fields: Vec<(Vec<String>, Kind)>,
}

/// Finds the number of a field by its path.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    pub number: Option<usize>,
    pub members: BTreeMap<String, Tree>,
    /// The position among its parent's members, in the order in which they were added.
    place: usize,
}

impl Tree {
    pub fn at(&mut self, path: &[String]) -> &mut Self {
        path.iter().fold(self, |tree, name| {
            let place = tree.members.len();
            tree.members.entry(name.clone()).or_insert(Self { place, ..Self::default() })
        })
    }

    /// Empties the cells of this field and of those within it.
    fn clear(&self, cells: &mut [Value<'_>]) {
        self.number.into_iter().for_each(|number| cells[number] = Value::Null);
        self.members.values().for_each(|member| member.clear(cells));
    }
}

#[derive(Debug, Clone, Copy)]
enum Source {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Selected(usize),
    Field,
    Raw,
}

#[derive(Debug)]
pub(crate) struct Column {
    pub name: String,
    pub kind: Kind,
    source: Source,
}

#[derive(Debug)]
pub(crate) struct Columns {
    pub list: Vec<Column>,
    /// The columns of the fields, if the table has those.
    fields: Option<Tree>,
    query: Arc<Query>,
    keeps_digits: bool,
}

/// The cells of a record.
pub(crate) struct Cells<'a> {
    pub values: Vec<Value<'a>>,
    /// The first field or column that does not fit.
    pub misfit: Option<String>,
}

/// Whether a table has the fields of the values as its columns.
pub(crate) fn has_fields(query: &Query) -> bool {
    query.columns().is_none_or(|columns| columns.iter().any(|column| column.result().is_none()))
}

impl Columns {
    pub fn new(query: Arc<Query>, shape: &Shape, keeps_digits: bool) -> Self {
        let (mut list, mut fields, selected) = (Vec::new(), Tree::default(), query.columns().unwrap_or_default());
        // Most readers ignore the case of names. The names that the user has chosen, and `_raw`, are taken first.
        let mut taken: HashSet<_> = selected.iter().map(|column| column.name.to_lowercase()).collect();
        let mut column = |name: &str, kind, source| {
            let mut names = [name.to_owned()].into_iter().chain((2..).map(|number| format!("{name}_{number}")));
            Column { name: names.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default(), kind, source }
        };
        let raw = column("_raw", Kind::Text, Source::Raw);
        for item in selected.iter().enumerate().map(Some).chain(selected.is_empty().then_some(None)) {
            if let Some((index, item)) = item.filter(|(_, item)| item.result().is_some()) {
                let kind = shape.selected.get(index).copied().unwrap_or(Kind::Any);
                list.push(Column { name: item.name.clone(), kind, source: Source::Selected(index) });
                continue;
            }
            list.extend([
                column("_topic", Kind::Text, Source::Topic),
                column("_partition", Kind::Integer, Source::Partition),
                column("_offset", Kind::Integer, Source::Offset),
                column("_timestamp", Kind::Millis, Source::Timestamp),
                column("_key", Kind::Text, Source::Key),
            ]);
            for (path, kind) in &shape.fields {
                fields.at(path).number = Some(list.len());
                list.push(column(&name_of(path), *kind, Source::Field));
            }
        }
        list.push(raw);
        Self { list, fields: has_fields(&query).then_some(fields), query, keeps_digits }
    }

    pub fn cells<'a>(&'a self, row: &Row<'a>) -> Cells<'a> {
        let mut cells = Cells { values: Vec::with_capacity(self.list.len()), misfit: None };
        let readable = |bytes: Option<&'a [u8]>| bytes.map_or(Value::Null, |bytes| Value::Text(json::readable(bytes)));
        let (mut bytes_left, mut needs_whole_record) = (Query::columns_bytes_max(row), false);
        for column in &self.list {
            let value = match column.source {
                Source::Topic => Value::Text(row.topic.into()),
                Source::Partition => Value::Integer(row.partition.into()),
                Source::Offset => Value::Integer(row.record.offset),
                Source::Timestamp => row.timestamp(),
                Source::Key => readable(row.record.key.as_deref()),
                Source::Field | Source::Raw => Value::Null,
                Source::Selected(index) => {
                    let selected = &self.query.columns().unwrap_or_default()[index];
                    let cell = column.kind.fit(selected.evaluate(row), self.keeps_digits);
                    let left = bytes_left.checked_sub(if let Some(Value::Text(text)) = &cell { text.len() } else { 0 });
                    bytes_left = left.unwrap_or(0);
                    let is_read = !row.take_unreadable();
                    cell.filter(|cell| left.is_some() && (is_read || *cell != Value::Null)).unwrap_or_else(|| {
                        needs_whole_record |= selected.uses_key_or_headers();
                        cells.refuse(&column.name)
                    })
                }
            };
            cells.values.push(value);
        }
        match (&self.fields, self.fields.as_ref().and_then(|_| row.members())) {
            (Some(tree), Some(members)) => self.fill(&mut cells, tree, members),
            (Some(tree), None) => self.set(&mut cells, Some(tree), "_value", row.value()),
            (None, _) => {}
        }
        if let (Some(raw), Some(_)) = (cells.values.last_mut(), &cells.misfit) {
            *raw = if needs_whole_record {
                Value::Text(row.to_json().into())
            } else {
                readable(row.record.value.as_deref())
            };
        }
        cells
    }

    fn fill<'a>(&self, cells: &mut Cells<'a>, tree: &Tree, members: &[json::Member<'a>]) {
        let mut seen = [0_u64; FIELDS_MAX.div_ceil(64)];
        for (name, text) in members {
            let tree = tree.members.get(&**name);
            if let Some((tree, word)) = tree.and_then(|tree| Some((tree, seen.get_mut(tree.place / 64)?))) {
                let bit = 1 << (tree.place % 64);
                // Of members with the same name the last counts, as in a condition. `_raw` keeps the others.
                if *word & bit != 0 {
                    tree.clear(&mut cells.values);
                    cells.refuse(name);
                }
                *word |= bit;
            }
            match tree.filter(|tree| !tree.members.is_empty()).and_then(|tree| Some((tree, json::members(text)?))) {
                Some((tree, inner)) => self.fill(cells, tree, &inner),
                None => self.set(cells, tree, name, Value::from_json(text)),
            }
        }
    }

    fn set<'a>(&self, cells: &mut Cells<'a>, tree: Option<&Tree>, name: &str, value: Value<'a>) {
        if value == Value::Null {
            return;
        }
        let column = tree.and_then(|tree| tree.number);
        match column.and_then(|number| Some((number, self.list[number].kind.fit(value, self.keeps_digits)?))) {
            Some((number, cell)) => cells.values[number] = cell,
            None => drop(cells.refuse(column.map_or(name, |number| &self.list[number].name))),
        }
    }
}

impl<'a> Cells<'a> {
    fn refuse(&mut self, name: &str) -> Value<'a> {
        self.misfit.get_or_insert_with(|| name.chars().take(100).collect());
        Value::Null
    }
}

fn name_of(path: &[String]) -> String {
    match path.join(".") {
        _ if path.is_empty() => "_value".to_owned(),
        name if name.is_empty() => "_".to_owned(),
        name => name,
    }
}
