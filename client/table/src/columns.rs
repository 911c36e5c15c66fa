//! The columns of a table, and the cells that a record has in them.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use tidemark_query::{Query, Row, Value, json};

use crate::{
    kind::Kind,
    shape::{FIELDS_MAX, Shape},
};

/// The names of columns. Most readers ignore their case.
#[derive(Debug, Default)]
pub(crate) struct Names(HashSet<String>);

impl Names {
    /// Returns the name, with a number if it is taken.
    pub fn add(&mut self, name: &str) -> String {
        let mut names = [name.to_owned()].into_iter().chain((2..).map(|number| format!("{name}_{number}")));
        names.find(|name| self.0.insert(name.to_lowercase())).unwrap_or_default()
    }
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
pub(crate) enum Source {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Time,
    Key,
    Selected(usize),
    Field(usize),
    Further,
    Raw,
}

#[derive(Debug)]
pub(crate) struct Column {
    pub name: String,
    pub kind: Kind,
    pub source: Source,
    /// The numbers of the columns that have the same values in other types.
    further: Vec<usize>,
}

#[derive(Debug)]
pub(crate) struct Columns {
    pub list: Vec<Column>,
    pub names: Names,
    /// The items of the query's list that have no column yet.
    untyped: Vec<usize>,
    /// The columns of the fields, if the table has those.
    fields: Option<Tree>,
    pub query: Arc<Query>,
    keeps_digits: bool,
}

/// The cells of a record.
pub(crate) struct Cells<'a> {
    pub values: Vec<Value<'a>>,
    /// The first field or column that does not fit.
    pub misfit: Option<String>,
    /// Whether a further column would take one of these.
    pub has_new_field: bool,
    has_unquoted: bool,
    /// Whether a number in quotes has lost its spelling, as "1.10" does.
    pub has_respelled: bool,
}

impl Columns {
    pub fn new(query: Arc<Query>, shape: &Shape, keeps_digits: bool) -> Self {
        let (mut list, mut fields, selected) = (Vec::new(), Tree::default(), query.columns().unwrap_or_default());
        // The names that the user has chosen, those that the shape has fixed, and `_raw` are taken first.
        let fixed = selected
            .iter()
            .map(|column| &column.name)
            .chain(shape.further.iter().map(|further| &further.name))
            .chain(&shape.time);
        let (mut names, mut untyped) = (Names(fixed.map(|name| name.to_lowercase()).collect()), Vec::new());
        let named = |name: &str, kind, source| Column { name: name.to_owned(), kind, source, further: Vec::new() };
        let mut column = |name: &str, kind, source| named(&names.add(name), kind, source);
        let raw = column("_raw", Kind::Text, Source::Raw);
        for item in selected.iter().enumerate().map(Some).chain(selected.is_empty().then_some(None)) {
            if let Some((index, item)) = item.filter(|(_, item)| item.result().is_some()) {
                match shape.selected.get(index).copied().unwrap_or(Some(Kind::Any)) {
                    Some(kind) => list.push(named(&item.name, kind, Source::Selected(index))),
                    None => untyped.push(index),
                }
                continue;
            }
            list.extend([
                column("_topic", Kind::Text, Source::Topic),
                column("_partition", Kind::Integer, Source::Partition),
                column("_offset", Kind::Integer, Source::Offset),
                column("_timestamp", Kind::Millis, Source::Timestamp),
            ]);
            list.extend(shape.time.iter().map(|name| named(name, Kind::Millis, Source::Time)));
            list.push(column("_key", Kind::Text, Source::Key));
            for (index, (path, kind)) in shape.fields.iter().enumerate() {
                fields.at(path).number = Some(list.len());
                list.push(column(&name_of(path), *kind, Source::Field(index)));
            }
        }
        for further in &shape.further {
            let number = list.len();
            if let Some(first) = list.iter_mut().find(|column| column.name == further.of) {
                first.further.push(number);
                // Text can also hold the values of the new type.
                if first.kind == Kind::Text {
                    first.kind = Kind::Any;
                }
            }
            list.push(named(&further.name, further.kind, Source::Further));
        }
        list.push(raw);
        Self { list, names, untyped, fields: query.has_all_fields().then_some(fields), query, keeps_digits }
    }

    pub fn cells<'a>(&'a self, row: &Row<'a>) -> Cells<'a> {
        let mut cells = Cells {
            values: vec![Value::Null; self.list.len()],
            misfit: None,
            has_new_field: false,
            has_unquoted: false,
            has_respelled: false,
        };
        // Once all members are known, no column searches the value again.
        let members = self.fields.as_ref().and_then(|_| row.members());
        let readable = |bytes: Option<&'a [u8]>| bytes.map_or(Value::Null, |bytes| Value::Text(json::readable(bytes)));
        let (mut bytes_left, mut needs_whole_record) = (Query::columns_bytes_max(row), false);
        for selected in self.untyped.iter().map(|index| &self.query.columns().unwrap_or_default()[*index]) {
            if (selected.evaluate(row) != Value::Null) | row.take_unreadable() {
                needs_whole_record |= selected.uses_key_or_headers();
                cells.has_new_field = true;
                cells.refuse(&selected.name);
            }
        }
        for (number, column) in self.list.iter().enumerate() {
            cells.values[number] = match column.source {
                Source::Topic => Value::Text(row.topic.into()),
                Source::Partition => Value::Integer(row.partition.into()),
                Source::Offset => Value::Integer(row.record.offset),
                Source::Timestamp => row.timestamp(),
                Source::Time => row.time(),
                Source::Key => readable(row.record.key.as_deref()),
                Source::Field(_) | Source::Further | Source::Raw => continue,
                Source::Selected(index) => {
                    let selected = &self.query.columns().unwrap_or_default()[index];
                    let cell = self.fit(&mut cells, number, selected.evaluate(row));
                    let left = bytes_left.checked_sub(if let Some(Value::Text(text)) = &cell { text.len() } else { 0 });
                    bytes_left = left.unwrap_or(0);
                    let is_read = !row.take_unreadable();
                    if row.has_repeated_metric() {
                        cells.refuse(&column.name);
                    }
                    cell.filter(|cell| left.is_some() && (is_read || *cell != Value::Null)).unwrap_or_else(|| {
                        needs_whole_record |= selected.uses_key_or_headers();
                        cells.refuse(&column.name)
                    })
                }
            };
        }
        match (&self.fields, members) {
            (Some(tree), Some(members)) => self.fill(&mut cells, tree, members),
            (Some(tree), None) => {
                self.set(&mut cells, Some(tree), "_value", row.value());
                cells.has_new_field = false;
                if row.has_broken_json() {
                    cells.refuse("_value");
                }
            }
            (None, _) => {}
        }
        if cells.has_unquoted {
            row.note_unquoted();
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

    /// Returns the cell for a column, and sets those of its further columns.
    fn fit<'a>(&self, cells: &mut Cells<'a>, number: usize, value: Value<'a>) -> Option<Value<'a>> {
        for further in &self.list[number].further {
            let kind = self.list[*further].kind;
            let cell =
                kind.fit(value.clone(), self.keeps_digits).or_else(|| kind.fit_unquoted(&value, self.keeps_digits));
            cells.values[*further] = cell.unwrap_or(Value::Null);
        }
        let Column { kind, further, .. } = &self.list[number];
        let has_count =
            || further.iter().any(|own| self.list[*own].kind == Kind::Count && cells.values[*own] != Value::Null);
        if let Some(unit) = kind.time_unit().filter(|_| has_count()) {
            return Value::from_nanoseconds(value.nanoseconds()?.div_euclid(unit) * unit);
        }
        let unquoted = kind.fit_unquoted(&value, self.keeps_digits);
        cells.has_unquoted |= unquoted.is_some();
        cells.has_respelled |= match (&unquoted, &value) {
            (Some(Value::Double(number)), Value::Text(text)) => number.to_string() != *text,
            (Some(Value::Integer(number)), Value::Text(text)) => number.to_string() != *text,
            _ => false,
        };
        unquoted.or_else(|| kind.fit(value, self.keeps_digits))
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
        cells.has_new_field |= column.is_none();
        match column.and_then(|number| Some((number, self.fit(cells, number, value)?))) {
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
