//! Converts one line of `input` into a record.

use std::{cell::RefCell, collections::BTreeSet};

use bytes::Bytes;
use tidemark_client::{Header, ProducerRecord};

use super::{encoding::MARK, json_line};

/// How lines are read.
#[derive(Debug, Clone, Default)]
pub(super) struct LineFormat {
    pub topic: String,
    /// Each line is a JSON object.
    pub json: bool,
    /// The input is CSV.
    pub csv: Option<tidemark_table::CsvOptions>,
    /// The key ends at the first occurrence of this text.
    pub key_separator: Option<String>,
    /// A value equal to this text becomes null.
    pub null_value: Option<String>,
    /// Added to every record.
    pub headers: Vec<Header>,
    pub partition: Option<i32>,
    /// The timestamp for records that have none.
    pub timestamp_ms: Option<i64>,
    /// The members of JSON lines that were reported as not stored.
    pub ignored: RefCell<BTreeSet<String>>,
}

impl LineFormat {
    /// Parses a line. A blank line is skipped with JSON or a key separator, and is an empty value otherwise.
    pub(super) fn record(&self, line: &[u8]) -> Result<Option<ProducerRecord>, String> {
        let (mut line, separator) = (line, self.key_separator.as_deref());
        if self.json || separator.is_some() {
            // Concatenated files have a byte-order mark at the start of each file.
            line = line.strip_prefix(MARK).unwrap_or(line);
            let is_blank = line.trim_ascii().is_empty();
            if is_blank && separator.is_none_or(|separator| place(line, separator).is_none()) {
                return Ok(None);
            }
        }
        let mut record = if self.json { self.envelope(line)? } else { self.text(line)? };
        record.headers.extend(self.headers.iter().cloned());
        record.partition = self.partition;
        record.timestamp_ms = record.timestamp_ms.or(self.timestamp_ms);
        Ok(Some(record))
    }

    fn envelope(&self, line: &[u8]) -> Result<ProducerRecord, String> {
        let mut ignored = self.ignored.borrow_mut();
        let reported = ignored.len();
        let record = json_line::parse(line, &self.topic, &mut ignored)?;
        if ignored.len() > reported {
            let names = Vec::from_iter(ignored.iter().cloned()).join(", ");
            crate::output::note(&format!(
                "--json stores only value, key, headers and timestamp, and drops {names}; leave out --json to store whole lines"
            ));
        }
        Ok(record)
    }

    fn text(&self, line: &[u8]) -> Result<ProducerRecord, String> {
        let (key, value) = match &self.key_separator {
            None => (None, line),
            Some(separator) => {
                let place = place(line, separator);
                let place = place
                    .ok_or_else(|| format!("the line has no `{}` between key and value", separator.escape_debug()))?;
                (Some(Bytes::copy_from_slice(&line[..place])), &line[place + separator.len()..])
            }
        };
        let null = self.null_value.as_ref().is_some_and(|null| null.as_bytes() == value);
        Ok(ProducerRecord {
            topic: self.topic.clone(),
            key,
            value: (!null).then(|| Bytes::copy_from_slice(value)),
            ..ProducerRecord::default()
        })
    }
}

/// Returns the index of the first separator.
fn place(line: &[u8], separator: &str) -> Option<usize> {
    line.windows(separator.len()).position(|window| window == separator.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(format: &LineFormat, line: &[u8]) -> ProducerRecord {
        format.record(line).unwrap().unwrap()
    }

    #[test]
    fn a_plain_line_is_the_value_as_it_is() {
        let format = LineFormat { topic: "t".into(), partition: Some(2), ..LineFormat::default() };
        let record = read(&format, b" a\tb ");
        assert_eq!((record.key, record.value.unwrap(), record.partition), (None, Bytes::from(" a\tb "), Some(2)));
        assert_eq!(read(&format, b"").value, Some(Bytes::new()));
    }

    #[test]
    fn the_first_separator_splits_and_the_null_marker_is_recognised() {
        let format = LineFormat {
            key_separator: Some("::".into()),
            null_value: Some("-".into()),
            headers: vec![Header::new("h", "1")],
            timestamp_ms: Some(5),
            ..LineFormat::default()
        };
        let record = read(&format, b"k::v::w");
        assert_eq!((record.key.unwrap(), record.value.unwrap()), (Bytes::from("k"), Bytes::from("v::w")));
        assert_eq!((record.headers.len(), record.timestamp_ms), (1, Some(5)));
        assert_eq!(read(&format, b"k::-").value, None);
        assert!(format.record(b" \t").unwrap().is_none());
        assert!(format.record(b"k:v").unwrap_err().contains("`::`"));
    }

    #[test]
    fn a_json_line_keeps_its_own_time() {
        let format = LineFormat { json: true, timestamp_ms: Some(5), ..LineFormat::default() };
        assert_eq!(read(&format, br#"{"value":"v","timestamp":9}"#).timestamp_ms, Some(9));
        assert_eq!(read(&format, br#"{"value":"v"}"#).timestamp_ms, Some(5));
    }
}
