//! Prints results, tables and messages.

use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use serde_json::Value;
pub(crate) use tidemark_failure::shell_word;

const BUFFER_BYTES: usize = 64 * 1024;

/// Returns buffered stdout. The caller must flush it.
pub(crate) fn stdout() -> BufWriter<Stdout> {
    BufWriter::with_capacity(BUFFER_BYTES, io::stdout())
}

/// Prints a line to stdout. This fails if stdout is closed.
pub(crate) fn print_line(line: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{line}")
}

/// Prints a command's result to stdout as JSON or as text.
pub(crate) fn result(as_json: bool, object: &Value, text: &str) -> io::Result<()> {
    if as_json { print_line(&object.to_string()) } else { print_line(text) }
}

/// A function that prints one line.
pub(crate) type LinePrinter = fn(&str) -> io::Result<()>;

/// Returns the printer for progress messages: stdout, or stderr if stdout carries JSON.
pub(crate) fn progress_printer(as_json: bool) -> LinePrinter {
    if as_json { |line| writeln!(io::stderr(), "{line}").or(Ok(())) } else { print_line }
}

/// Prints a line to stderr and ignores errors.
pub(crate) fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Explains the dashes or nulls in the report about a topic, a group or a route.
pub(crate) fn warn_of_unknown_offsets(subject: &str) {
    note(&format!(
        "warning: the figures of {subject} are incomplete, because no leader has reported the offsets of some \
         partitions; `tidemark cluster status` shows what is offline"
    ));
}

/// Returns whether a progress bar on stderr would be visible without mixing with stdout.
pub(crate) fn progress_is_seen() -> bool {
    io::stderr().is_terminal() && !io::stdout().is_terminal()
}

/// Formats a value for a table.
pub(crate) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(is_so) => if *is_so { "yes" } else { "no" }.to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Formats broker ids as `1,2,3`.
pub(crate) fn ids(brokers: &[i32]) -> String {
    brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// Prints items as JSON lines, or as a table if there are any. Control characters in the table are replaced.
pub(crate) fn list<const N: usize>(
    as_json: bool,
    columns: [&str; N],
    items: impl IntoIterator<Item = (Value, [String; N])>,
) -> io::Result<()> {
    let (mut out, mut rows) = (stdout(), vec![columns.map(str::to_owned).to_vec()]);
    for (object, cells) in items {
        match as_json {
            true => writeln!(out, "{object}")?,
            false => rows.push(cells.map(|cell| cell.replace(char::is_control, "\u{fffd}")).to_vec()),
        }
    }
    if rows.len() > 1 {
        table(&mut out, &rows)?;
    }
    out.flush()
}

/// Prints rows with columns of equal width; the last is not padded.
pub(crate) fn table(out: &mut impl Write, rows: &[Vec<String>]) -> io::Result<()> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns)
        .map(|column| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max().unwrap_or(0))
        .collect();
    for row in rows {
        let mut line = String::new();
        for (column, cell) in row.iter().enumerate() {
            if column > 0 {
                line.push_str("  ");
            }
            line.push_str(cell);
            line.extend(std::iter::repeat_n(' ', widths[column].saturating_sub(cell.chars().count())));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let mut out = Vec::new();
        table(&mut out, &[vec!["a".into(), "größe".into()], vec!["long".into(), "x".into(), "y".into()]]).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "a     größe\nlong  x      y\n");
    }
}
