//! Tells data from the other rows below the header: later headers, repeated titles, and totals at the end.

use std::collections::{HashMap, VecDeque};

use super::{
    CsvOptions,
    cells::is_missing,
    layout::has_digits,
    notes::{Notes, Remark},
    rows::{CELLS_MAX, Row},
};

const TOTALS: [&str; 13] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "average",
    "avg",
    "mean",
    "summe",
    "gesamt",
    "gesamtergebnis",
    "mittelwert",
    "totale",
];
/// These are also names, so they count only beside one of [`TOTALS`], or in a column of numbers.
const STATISTICS: [&str; 9] = ["min", "max", "minimum", "maximum", "count", "median", "std dev", "stdev", "stddev"];
/// The most rows of totals at the end of a file.
const TOTALS_MAX: usize = 8;

/// What the rows so far have had in a column.
#[derive(Debug, Clone, Default)]
struct Seen {
    has_digits: bool,
    has_words: bool,
}

/// Takes rows in the order of the file, and returns those with data in the order of [`Self::names`].
#[derive(Debug, Clone, Default)]
pub(super) struct Body {
    /// The names in the first header, and those that later ones have added.
    pub names: Vec<String>,
    /// The columns with each name, in lower case.
    numbers: HashMap<String, Vec<usize>>,
    seen: Vec<Seen>,
    /// The column of each cell, according to the last header.
    pub order: Vec<usize>,
    is_reordered: bool,
    /// The lines above the data. A logger writes them again after each start.
    preamble: Vec<Vec<String>>,
    keeps_totals: bool,
    follows_headers: bool,
    /// Rows of data have begun with such words. A meter may have the phases L1, L2, L3 and total.
    has_labels: bool,
    /// The rows that are totals unless data follows them.
    held: Vec<Row>,
    /// Whether one of them begins with one of [`TOTALS`].
    holds_totals: bool,
    pub ready: VecDeque<Row>,
    pub notes: Notes,
}

impl Body {
    pub fn new(names: &[String], preamble: Vec<Vec<String>>, options: &CsvOptions) -> Self {
        let mut body = Self {
            preamble,
            keeps_totals: options.keeps_totals,
            follows_headers: options.follows_headers,
            ..Self::default()
        };
        body.order = body.columns_of(names);
        body
    }

    /// Takes the next row. Before `data_line`, only headers count.
    pub fn push(&mut self, mut row: Row, data_line: u64) {
        if self.is_header(&row) {
            self.finish();
            let order = self.columns_of(&row.cells);
            if order != self.order {
                self.notes.add(Remark::Header, row.line);
                (self.order, self.is_reordered) = (order, true);
            }
            return;
        } else if row.line < data_line {
            return self
                .order
                .iter()
                .enumerate()
                .for_each(|(at, column)| self.seen[*column].has_digits |= has_digits(row.cell(at)));
        } else if self.preamble.contains(&row.cells) && !self.could_be_data(&row) {
            return self.notes.add(Remark::Title, row.line);
        }
        let label = self.label_of_totals(&row);
        if self.words_for_numbers(&row) > 1 && row.cells.windows(2).all(|pair| pair[0] != pair[1]) {
            self.notes.add(Remark::MaybeHeader, row.line);
        }
        let has_data = self.seen.iter().any(|seen| seen.has_digits || seen.has_words);
        let is_footer = match label {
            Some(_) => has_data && !self.has_labels,
            None => {
                self.holds_totals && row.width() == 1 && row.cell(0).matches(' ').count() > 1 && self.order.len() > 1
            }
        };
        row.is_short = row.cells.len()
            < self.order.iter().rposition(|column| !self.names[*column].trim().is_empty()).map_or(0, |last| last + 1);
        if self.is_reordered {
            let mut cells = std::mem::replace(&mut row.cells, vec![String::new(); self.names.len()]).into_iter();
            self.order.iter().zip(&mut cells).for_each(|(column, cell)| row.cells[*column] = cell);
            row.cells.extend(cells);
        }
        match label {
            Some((column, word)) if self.has_only_digits(column) || word == "subtotal" && is_footer => {
                self.notes.add(Remark::Totals, row.line)
            }
            _ if is_footer && self.held.len() < TOTALS_MAX => {
                self.holds_totals |= label.is_some_and(|(_, word)| TOTALS.contains(&word));
                self.held.push(row);
            }
            _ => {
                self.has_labels |= self.holds_totals || label.is_some() && !has_data;
                if std::mem::take(&mut self.holds_totals) {
                    self.notes.add(Remark::MaybeTotals, self.held[0].line);
                }
                for (seen, cell) in self.seen.iter_mut().zip(&row.cells) {
                    let is_number = has_digits(cell.trim_start());
                    seen.has_digits |= is_number;
                    seen.has_words = seen.has_words || !is_number && !is_missing(cell.trim());
                }
                self.ready.extend(self.held.drain(..).chain([row]));
            }
        }
    }

    /// Says that the table has ended.
    pub fn finish(&mut self) {
        if std::mem::take(&mut self.holds_totals) {
            self.held.drain(..).for_each(|row| self.notes.add(Remark::Totals, row.line));
        }
        self.ready.extend(self.held.drain(..));
    }

    fn has_only_digits(&self, column: usize) -> bool {
        self.seen[column].has_digits && !self.seen[column].has_words
    }

    /// Whether the row has a word in none of the columns with numbers.
    fn could_be_data(&self, row: &Row) -> bool {
        let fits = |(at, column): (usize, &usize)| {
            !self.has_only_digits(*column) || has_digits(row.cell(at)) || is_missing(row.cell(at))
        };
        row.cells.len() >= self.order.len() && self.order.iter().enumerate().all(fits)
    }

    /// Returns the column in which a row begins with a word such as `Total` or `Total: 12 devices`, and that word.
    fn label_of_totals(&self, row: &Row) -> Option<(usize, &'static str)> {
        let at = (0..row.cells.len()).find(|at| !row.cell(*at).is_empty())?;
        let label = row.cell(at).split([':', '(']).next()?.trim_end();
        let word = TOTALS.into_iter().chain(STATISTICS).find(|word| word.eq_ignore_ascii_case(label))?;
        // Nobody adds up dates.
        let has_date = row
            .cells
            .iter()
            .any(|cell| cell.trim().parse::<f64>().is_err() && tidemark_query::time::Written::parse(cell).is_some());
        (!self.keeps_totals && !has_date).then_some((*self.order.get(at)?, word))
    }

    /// Returns the number of columns with numbers if the row has a word in each, and otherwise 0.
    fn words_for_numbers(&self, row: &Row) -> usize {
        let numeric = self.order.iter().enumerate().filter(|(_, column)| self.has_only_digits(**column));
        numeric
            .map(|(at, _)| (!has_digits(row.cell(at)) && !is_missing(row.cell(at))).then_some(1))
            .sum::<Option<usize>>()
            .unwrap_or(0)
    }

    fn is_header(&self, row: &Row) -> bool {
        let cells = || row.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty());
        let is_name = |cell: &&str| self.numbers.contains_key(&cell.to_lowercase());
        if cells().any(|cell| has_digits(cell) && !is_name(&cell)) || self.names.len() + row.cells.len() > 2 * CELLS_MAX
        {
            return false;
        }
        let shared: std::collections::HashSet<_> = cells().filter(is_name).filter(|name| !has_digits(name)).collect();
        let (shared, words) = (shared.len(), self.words_for_numbers(row));
        // Data can have a cell that equals a name, such as the status `error`, so one alone proves little.
        let keeps_a_name = self.order.iter().enumerate().any(|(at, column)| {
            self.names[*column].trim() == row.cell(at)
                && shared > 0
                && (at == 0 && (words > 1 || shared >= 2 && 2 * shared > row.cells.len())
                    || words > 0 && self.has_only_digits(*column))
        });
        let has_same_names = shared >= 2
            && (shared == row.cells.len() || shared >= self.order.len() || words > 0 && 2 * shared > row.cells.len());
        self.preamble.first() == Some(&row.cells) || self.follows_headers && (keeps_a_name || has_same_names)
    }

    /// Returns the column of each name, and adds the new ones.
    fn columns_of(&mut self, names: &[String]) -> Vec<usize> {
        let mut used = HashMap::<String, usize>::new();
        let mut column = |name: &String| {
            let lower = name.trim().to_lowercase();
            let (numbers, repeats) = (self.numbers.entry(lower.clone()).or_default(), used.entry(lower).or_default());
            if *repeats == numbers.len() {
                numbers.push(self.names.len());
                self.names.push(name.clone());
                self.seen.push(Seen::default());
            }
            // Of names that differ only in their case, the exact one counts.
            let exact = numbers[*repeats..].iter().position(|number| self.names[*number] == *name).unwrap_or(0);
            numbers.swap(*repeats, *repeats + exact);
            *repeats += 1;
            numbers[*repeats - 1]
        };
        names.iter().map(&mut column).collect()
    }
}
