//! Reads stdin, a file or a message argument on a separate thread, and produces chunks of records. `encoding` decodes
//! the text and `line` parses each line.
//!
//! A chunk is sent when it is full or when reading would block, so typed lines are written at once.

use std::{
    io::{self, BufRead, BufReader, Cursor, IsTerminal, Read},
    path::Path,
};

use tidemark_client::ProducerRecord;
use tidemark_server::os::thread;
use tokio::sync::mpsc;

use super::{csv, encoding, line::LineFormat};
use crate::{failure::Failure, output};

pub(super) const BUFFER_BYTES: usize = 256 * 1024;
const CHUNK_RECORDS: usize = 1024;
/// The number of chunks by which reading may be ahead of sending.
const CHUNKS_MAX: usize = 8;
/// The longest line; a broker's own limit is lower unless it was raised.
pub(super) const LINE_BYTES_MAX: usize = 64 << 20;

/// Records with their line numbers, which start at 1.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub records: Vec<(u64, ProducerRecord)>,
    /// The input bytes that the records came from.
    pub bytes: u64,
}

/// Where lines come from.
pub(super) struct Source {
    reader: Box<dyn Read + Send>,
    /// The total size, if it is known.
    pub bytes: Option<u64>,
    /// Whether the whole input is one record, including its newlines.
    pub whole: bool,
    /// Whether the input is a terminal.
    pub typed: bool,
}

impl Source {
    /// Uses a command-line argument as a single record.
    pub(super) fn message(text: String) -> Self {
        Self { bytes: Some(text.len() as u64), reader: Box::new(Cursor::new(text)), whole: true, typed: false }
    }

    /// Opens a file, or stdin if there is no path.
    pub(super) fn open(path: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = path.filter(|path| *path != Path::new("-")) else {
            let typed = io::stdin().is_terminal();
            return Ok(Self { reader: Box::new(io::stdin()), bytes: None, whole: false, typed });
        };
        #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
        let file = std::fs::File::open(path).map_err(|cause| {
            Failure::new(format!("--file {}: {cause}", path.display())).next("name a file that can be read")
        })?;
        let bytes = file.metadata().ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
        Ok(Self { reader: Box::new(file), bytes, whole: false, typed: false })
    }

    /// Starts the reader thread. An error is always the last item.
    pub(super) fn start(self, format: LineFormat) -> Result<mpsc::Receiver<Result<Chunk, Failure>>, Failure> {
        let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
        // After a panic in an ordinary thread, the input would seem to have ended.
        thread::spawn_vital("lines", move || self.read(&format, &sender))
            .map_err(|cause| Failure::new(format!("cannot start a thread: {cause}")))?;
        Ok(receiver)
    }

    fn read(self, format: &LineFormat, sender: &mpsc::Sender<Result<Chunk, Failure>>) {
        if self.whole {
            let _ = sender.blocking_send(message(self.reader, format));
            return;
        }
        // The receiver is gone if sending has failed.
        let failure = match (encoding::utf8(self.reader), &format.csv) {
            (Ok(reader), None) => return read(BufReader::with_capacity(BUFFER_BYTES, reader), format, sender),
            (Ok(reader), Some(options)) => csv::read(reader, (options.clone(), format), sender).err(),
            (Err(cause), _) => Some(Failure::new(format!("cannot read the input: {cause}"))),
        };
        let _ = failure.map(|failure| sender.blocking_send(Err(failure)));
    }
}

fn message(mut text: Box<dyn Read + Send>, format: &LineFormat) -> Result<Chunk, Failure> {
    let mut value = Vec::new();
    text.read_to_end(&mut value)?;
    let record = format.record(&value).map_err(|cause| Failure::new(format!("the message: {cause}")))?;
    Ok(Chunk { records: record.into_iter().map(|record| (1, record)).collect(), bytes: value.len() as u64 })
}

fn read(mut reader: BufReader<impl Read>, format: &LineFormat, sender: &mpsc::Sender<Result<Chunk, Failure>>) {
    let (mut chunk, mut line, mut number) = (Chunk::default(), Vec::new(), 0);
    let stopped_by = loop {
        line.clear();
        match (&mut reader).take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut line) {
            Ok(0) => break None,
            Ok(read) => chunk.bytes += read as u64,
            Err(cause) => break Some(Failure::new(format!("cannot read line {}: {cause}", number + 1))),
        }
        number += 1;
        if line.len() > LINE_BYTES_MAX {
            break Some(Failure::new(format!("line {number} is longer than {LINE_BYTES_MAX} bytes")));
        }
        if number == 1 {
            encoding::encoding_warning(without_end(&line), line.last() != Some(&b'\n'))
                .into_iter()
                .for_each(output::note);
        }
        match format.record(without_end(&line)) {
            Ok(record) => chunk.records.extend(record.map(|record| (number, record))),
            Err(cause) => break Some(Failure::new(format!("line {number}: {cause}"))),
        }
        let waits = reader.buffer().is_empty();
        if (waits || chunk.records.len() >= CHUNK_RECORDS)
            && sender.blocking_send(Ok(std::mem::take(&mut chunk))).is_err()
        {
            return;
        }
    };
    // The receiver is gone if sending has failed.
    let _ = sender.blocking_send(Ok(chunk));
    if let Some(failure) = stopped_by {
        let _ = sender.blocking_send(Err(failure));
    }
}

/// Removes a trailing `\n` or `\r\n`.
fn without_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all(bytes: &'static [u8], format: LineFormat) -> (Vec<(u64, ProducerRecord)>, u64, Option<String>) {
        let source = Source { reader: Box::new(bytes), bytes: None, whole: false, typed: false };
        let mut receiver = source.start(format).unwrap();
        let (mut records, mut total, mut failure) = (Vec::new(), 0, None);
        while let Some(item) = receiver.blocking_recv() {
            match item {
                Ok(chunk) => {
                    records.extend(chunk.records);
                    total += chunk.bytes;
                }
                Err(message) => failure = Some(message.to_string()),
            }
        }
        (records, total, failure)
    }

    #[test]
    fn only_line_endings_are_removed() {
        let (records, bytes, failure) = read_all(b"a\r\n\n b\r\r\nlast", LineFormat::default());
        let values: Vec<_> = records.iter().map(|(_, record)| record.value.clone().unwrap()).collect();
        assert_eq!(values, ["a", "", " b\r", "last"]);
        assert_eq!((bytes, failure), (13, None));
    }

    #[test]
    fn byte_order_marks_and_blank_lines_are_not_stored() {
        let keyed = LineFormat { key_separator: Some(":".into()), ..LineFormat::default() };
        // This is two concatenated files, each with a byte-order mark.
        let (records, _, failure) = read_all(b"\xef\xbb\xbfa:1\r\n\r\n  \n\xef\xbb\xbfb:2\n\n", keyed.clone());
        let read = |(number, record): &(u64, ProducerRecord)| (*number, record.key.clone().unwrap());
        assert_eq!(records.iter().map(read).collect::<Vec<_>>(), [(1, "a".into()), (4, "b".into())]);
        assert_eq!(failure, None);
        let (records, _, failure) = read_all(b"\xff\xfea\0:\x001\0\n\0", keyed);
        assert_eq!((read(&records[0]), failure), ((1, "a".into()), None));
        let json = LineFormat { json: true, ..LineFormat::default() };
        let (records, _, failure) = read_all(b"\xef\xbb\xbf{\"value\":1}\n\n \t\r\n{\"value\":2}\n\n", json);
        assert_eq!((records.len(), failure), (2, None));
    }

    #[test]
    fn a_message_is_one_record_whatever_it_holds() {
        let mut receiver = Source::message("a\nb\n".to_owned()).start(LineFormat::default()).unwrap();
        let chunk = receiver.blocking_recv().unwrap().unwrap();
        assert_eq!((chunk.records.len(), chunk.records[0].1.value.clone().unwrap()), (1, "a\nb\n".into()));
        assert!(receiver.blocking_recv().is_none());
    }

    #[test]
    fn lines_before_an_invalid_line_are_kept() {
        let format = LineFormat { key_separator: Some(":".into()), ..LineFormat::default() };
        let (records, _, failure) = read_all(b"a:1\nb:2\nc\nd:4\n", format);
        assert_eq!(records.iter().map(|(number, _)| *number).collect::<Vec<_>>(), [1, 2]);
        assert!(failure.unwrap().contains("line 3"));
    }
}
