//! Turns a row with data into a record.

use std::collections::HashSet;

use tidemark_query::json;

use super::{
    CsvError, CsvOptions, CsvRow,
    body::Body,
    cells::{CellKind, decimal_mark, is_missing},
    layout::Layout,
    notes::Remark,
    rows::Row,
    times::Times,
};

/// What is known of a file once its dialect is decided.
pub(super) struct Table {
    pub layout: Layout,
    columns: Vec<Column>,
    mark: Option<u8>,
    /// Whether a space follows each separator.
    is_spaced: bool,
    key: Option<usize>,
    time: Option<(Vec<usize>, Times)>,
    /// The number of rows so far, and the length of the shortest last cell among them.
    last_cells: (u64, usize),
}

struct Column {
    /// The JSON before its cell.
    prefix: Vec<u8>,
    /// A column that a later header has added takes the kind of its first value.
    kind: Option<CellKind>,
    is_named: bool,
    /// Whether it has had a value. Until then, `NA` may be a country.
    has_value: bool,
}

impl Column {
    fn new(name: &str, written: &str) -> Self {
        let mut prefix = Vec::new();
        json::write_text(&mut prefix, name);
        prefix.push(b':');
        Self { prefix, kind: None, is_named: !written.trim().is_empty(), has_value: false }
    }

    fn write(&mut self, out: &mut Vec<u8>, cell: &str, mark: Option<u8>, options: &CsvOptions) -> Option<Remark> {
        out.extend_from_slice(&self.prefix);
        let trimmed = cell.trim();
        let may_be_word =
            || !self.has_value && ["na", "none", "-"].iter().any(|word| word.eq_ignore_ascii_case(trimmed));
        if self.kind != Some(CellKind::Text) && is_missing(trimmed) && !may_be_word() || options.is_marker(trimmed) {
            out.extend_from_slice(b"null");
            return (!trimmed.is_empty()).then_some(Remark::Missing);
        }
        let fits = self.kind.get_or_insert_with(|| CellKind::of([trimmed].into_iter(), mark)).write(out, cell, mark);
        self.has_value |= fits;
        (!fits).then_some(Remark::Stray)
    }
}

impl Table {
    pub fn new(mut layout: Layout, options: &CsvOptions) -> Result<Self, CsvError> {
        if let Some(row) = layout.header.iter().chain(&layout.sample).find(|row| row.is_garbled) {
            return Err(garbled(row, options));
        }
        let (names, sample) = (unique_names(&layout.names), &layout.sample);
        let is_empty = names.is_empty();
        let find = |option, list: &Option<String>| {
            find_columns(&names, option, list.as_deref().filter(|_| !is_empty), options)
        };
        let (key, time) = (find("key_column", &options.key_column)?, find("time_column", &options.time_column)?);
        if key.len() > 1 {
            return Err(options.unclear("a record has only one key", "key_column", "one column"));
        }
        let texts = find("text_columns", &options.text_columns)?;
        let typed: Vec<usize> = (0..names.len()).filter(|column| !texts.contains(column)).collect();
        let mark = decimal_mark(&layout, &typed, options)?;
        if let Some(row) = sample
            .iter()
            .find(|row| row.width() > names.len())
            .filter(|_| sample.iter().filter(|row| row.width() > names.len()).count() > sample.len() / 10)
        {
            return Err(options.unclear(too_wide(row, names.len()), "separator", "the character between the cells"));
        }
        let column = |(index, name): (usize, &String)| {
            let mut cells = sample.iter().map(|row| row.cell(index)).filter(|cell| !options.is_marker(cell));
            let kind = if texts.contains(&index) { CellKind::Text } else { CellKind::of(cells.clone(), mark) };
            Column { kind: Some(kind), has_value: !cells.all(is_missing), ..Column::new(name, &layout.names[index]) }
        };
        let columns = names.iter().enumerate().map(column).collect();
        let time_name = time.iter().map(|column| &*names[*column]).collect::<Vec<_>>().join(" ");
        let times =
            || Times::find(&time_name, &sample.iter().map(|row| joined(row, &time)).collect::<Vec<_>>(), options);
        let times = (!time.is_empty()).then(times).transpose()?;
        let is_spaced = layout.names.len() > 1 && layout.names[1..].iter().all(|name| name.starts_with(' '));
        layout.sample = Vec::new();
        Ok(Self {
            layout,
            columns,
            mark,
            is_spaced,
            key: key.first().copied(),
            time: times.map(|times| (time, times)),
            last_cells: (0, usize::MAX),
        })
    }

    pub fn notes(&self, options: &CsvOptions) -> Vec<String> {
        let skipped = match self.layout.skipped[..] {
            [] => None,
            [line] => Some(format!("line {line} was skipped, because it stands above the data")),
            [first, .., last] => Some(format!(
                "{} lines from {first} to {last} were skipped, because they stand above the data",
                self.layout.skipped.len()
            )),
        };
        skipped
            .into_iter()
            .chain(self.layout.body.notes.sentences(options))
            .chain(self.time.iter().flat_map(|(_, times)| times.notes()))
            .collect()
    }

    /// Adds the columns that later headers have brought.
    fn grow(&mut self, options: &CsvOptions) {
        let Layout { names, body, .. } = &mut self.layout;
        if body.names.len() > names.len() {
            names.extend_from_slice(&body.names[names.len()..]);
            let kind = (options.text_columns.as_deref() == Some("*")).then_some(CellKind::Text);
            let new = unique_names(names).into_iter().zip(&*names).skip(self.columns.len());
            self.columns.extend(new.map(|(name, written)| Column { kind, ..Column::new(&name, written) }));
        }
    }

    /// Finds the time column again if a later header has another zone in its name.
    fn follow_zone(&mut self, options: &CsvOptions) {
        let (Some((columns, times)), Layout { names, body, .. }) = (&mut self.time, &self.layout) else { return };
        let stem = |column: usize| ["GMT", "UTC"].iter().find_map(|zone| Some(names[column].split_once(zone)?.0));
        for column in columns.iter_mut().filter(|column| !body.order.contains(column) && stem(**column).is_some()) {
            if let Some(other) = body.order.iter().find(|other| stem(**other) == stem(*column)) {
                *column = *other;
                times.rename(&names[*other], options);
            }
        }
    }

    /// Fails for a row that cannot become a record, and counts one that may be incomplete.
    fn check(&mut self, row: &Row, options: &CsvOptions) -> Result<(), String> {
        let Body { names, order, notes, .. } = &mut self.layout.body;
        let mut needed = self.key.iter().chain(self.time.iter().flat_map(|(columns, _)| columns));
        if row.is_garbled {
            return Err(garbled(row, options).0);
        } else if let Some(cause) = stray_quote(row) {
            return Err(cause);
        } else if row.width() > names.len() {
            return Err(too_wide(row, names.len()));
        } else if let Some(column) = needed.find(|column| !order.contains(column)) {
            return Err(format!("the header above this row has no column {:.60?}", self.layout.names[*column]));
        }
        let ((rows, shortest), last) = (self.last_cells, order.last().map_or(0, |column| row.cell(*column).len()));
        self.last_cells = (rows + 1, shortest.min(last));
        if row.is_short && !row.has_line_end && rows > 0 && !notes.has(Remark::Short) {
            return Err(
                "the row is cut: it has too few cells and no line end; add a line end if it is complete".to_owned()
            );
        } else if row.is_short {
            notes.add(Remark::Short, row.line);
        } else if !row.has_line_end && rows > 1 && last < shortest {
            notes.add(Remark::MaybeCut, row.line);
        }
        Ok(())
    }

    pub fn record(&mut self, row: &Row, options: &CsvOptions) -> Result<CsvRow, String> {
        self.grow(options);
        self.follow_zone(options);
        self.check(row, options)?;
        let time = self.time.as_mut().map(|(columns, times)| {
            let text = joined(row, columns);
            times
                .read(&text, self.key.map(|column| row.cell(column)))
                .ok_or_else(|| format!("{text:.60?} is not a time like those of the first rows"))
        });
        let (timestamp_ms, mut value) = (time.transpose()?, vec![b'{']);
        for (index, column) in self.columns.iter_mut().enumerate().take(self.layout.body.names.len()) {
            let cell = if self.is_spaced { row.cell(index) } else { row.cells.get(index).map_or("", String::as_str) };
            if column.is_named || !row.cell(index).is_empty() {
                value.extend((value.len() > 1).then_some(b','));
                if let Some(remark) = column.write(&mut value, cell, self.mark, options) {
                    self.layout.body.notes.add(remark, row.line);
                }
            }
        }
        value.push(b'}');
        let key = self.key.map(|column| row.cell(column).to_owned()).filter(|key| !key.is_empty());
        Ok(CsvRow { key, timestamp_ms, value })
    }
}

fn garbled(row: &Row, options: &CsvOptions) -> CsvError {
    options.unclear(format!("line {} is not UTF-8", row.line), "charset", "windows-1252 if that is its character set")
}

fn stray_quote(row: &Row) -> Option<String> {
    row.stray_quote.map(|line| match line == row.line {
        true => {
            format!("text follows a closing quote on line {line}; quote the whole cell, and double the quotes in it")
        }
        false => format!("a quote on line {} is not closed, so lines {0} to {line} are not written", row.line),
    })
}

fn too_wide(row: &Row, columns: usize) -> String {
    format!("the row on line {} has {} cells, but the table has {columns} columns", row.line, row.width())
}

fn joined(row: &Row, columns: &[usize]) -> String {
    columns.iter().map(|column| row.cell(*column)).collect::<Vec<_>>().join(" ")
}

fn unique_names(names: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    let unique = |(index, name): (usize, &String)| {
        let name = if name.trim().is_empty() { format!("column_{}", index + 1) } else { name.trim().to_owned() };
        let mut numbered = [name.clone()].into_iter().chain((index + 1..).map(|number| format!("{name}_{number}")));
        numbered.find(|name| taken.insert(name.clone())).unwrap_or_default()
    };
    names.iter().enumerate().map(unique).collect()
}

/// Finds one column, or several with commas between them. The case of a name counts only if two differ in nothing else.
fn find_columns(
    names: &[String],
    option: &str,
    list: Option<&str>,
    options: &CsvOptions,
) -> Result<Vec<usize>, CsvError> {
    let find = |wanted: &str| {
        let similar = || names.iter().position(|name| name.to_lowercase() == wanted.trim().to_lowercase());
        names.iter().position(|name| name == wanted.trim()).or_else(similar)
    };
    let Some(list) = list else { return Ok(Vec::new()) };
    let all = || (list == "*" && option == "text_columns").then(|| (0..names.len()).collect());
    let found = find(list).map(|column| vec![column]).or_else(all).or_else(|| list.split(',').map(find).collect());
    found.ok_or_else(|| {
        options.unclear(
            format!("the file has no column {list:.60?}"),
            option,
            &format!("one of: {:.400}", names.join(", ")),
        )
    })
}
