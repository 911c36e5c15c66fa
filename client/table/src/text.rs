//! Writes rows as CSV or as lines of JSON.

use jiff::tz::TimeZone;
use tidemark_query::{Value, json, time};

use crate::columns::Column;

/// Writes the first line of CSV.
pub(crate) fn csv_header(out: &mut Vec<u8>, columns: &[Column], is_exact: bool) {
    let names: Vec<_> = columns.iter().map(|column| Value::Text(column.name.as_str().into())).collect();
    csv_row(out, &names, is_exact, None);
}

/// Writes a line of CSV, in which null is an empty cell and empty text is `""`. Returns whether text got an apostrophe.
pub(crate) fn csv_row(out: &mut Vec<u8>, cells: &[Value<'_>], is_exact: bool, zone: Option<&TimeZone>) -> bool {
    let mut is_changed = false;
    for (index, cell) in cells.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        match cell {
            Value::Null => {}
            Value::Text(text) => {
                let is_marked = !is_exact && is_formula(text);
                // A spreadsheet may split at semicolons or tabs, and would run a formula after one.
                let is_special = |byte| matches!(byte, b'"' | b',' | b'\n' | b'\r' | b';' | b'\t');
                let quote = (is_marked || text.is_empty() || text.bytes().any(is_special)).then_some(b'"');
                out.extend(quote.into_iter().chain(is_marked.then_some(b'\'')));
                for piece in text.split_inclusive('"') {
                    out.extend_from_slice(piece.as_bytes());
                    out.extend(piece.ends_with('"').then_some(b'"'));
                }
                out.extend(quote);
                is_changed |= is_marked;
            }
            Value::Time(time) => write_time(out, *time, zone),
            other => other.write_json(out),
        }
    }
    out.push(b'\n');
    is_changed
}

fn write_time(out: &mut Vec<u8>, time: jiff::Timestamp, zone: Option<&TimeZone>) {
    match zone {
        Some(zone) => time::write_local(out, time, zone),
        None => Value::write_time(out, time),
    }
}

/// Text that is only a number with a sign is harmless.
fn is_formula(text: &str) -> bool {
    let is_number = |digits: &str| digits.starts_with(|c: char| c.is_ascii_digit()) && digits.parse::<f64>().is_ok();
    let is_signed_number = text.strip_prefix(['+', '-']).is_some_and(is_number);
    text.starts_with(['\t', '\r'])
        || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) && !is_signed_number
}

/// Returns what precedes the cell of each column in a line of JSON.
pub(crate) fn json_names(columns: &[Column]) -> Vec<Vec<u8>> {
    let name = |(index, column): (usize, &Column)| {
        let mut out = vec![if index == 0 { b'{' } else { b',' }];
        json::write_text(&mut out, &column.name);
        out.push(b':');
        out
    };
    columns.iter().enumerate().map(name).collect()
}

/// Writes every column, so that a reader finds all of them in the first line.
pub(crate) fn json_row(out: &mut Vec<u8>, names: &[Vec<u8>], cells: &[Value<'_>], zone: Option<&TimeZone>) {
    for (name, cell) in names.iter().zip(cells) {
        out.extend_from_slice(name);
        if let Value::Time(time) = cell {
            out.push(b'"');
            write_time(out, *time, zone);
            out.push(b'"');
        } else {
            cell.write_json(out);
        }
    }
    out.extend_from_slice(b"}\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_stay_text_and_numbers_are_untouched() {
        let texts = ["=1+1", " @x", "-5", "-5+A1", "a\"b\n", "", "\tx", "-inf"].map(|text| Value::Text(text.into()));
        let cells = [&texts[..], &[Value::Digits("-1.50e1"), Value::Null]].concat();
        let line = |is_exact| {
            let mut out = Vec::new();
            (csv_row(&mut out, &cells, is_exact, None), String::from_utf8(out).unwrap())
        };
        assert_eq!(
            line(false),
            (true, "\"'=1+1\",\"' @x\",-5,\"'-5+A1\",\"a\"\"b\n\",\"\",\"'\tx\",\"'-inf\",-1.50e1,\n".into())
        );
        assert_eq!(line(true), (false, "=1+1, @x,-5,-5+A1,\"a\"\"b\n\",\"\",\"\tx\",-inf,-1.50e1,\n".into()));
    }
}
