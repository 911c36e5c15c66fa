//! The options of `--csv`, and the rows of a file as records.

use std::io::{ErrorKind, Read};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, error};
use tidemark_client::{Header, ProducerRecord};
use tidemark_table::{CsvInput, CsvOptions, CsvRow};
use tokio::sync::mpsc;

use super::{
    input::{BUFFER_BYTES, Chunk, LINE_BYTES_MAX},
    line::LineFormat,
};
use crate::{failure::Failure, output};

/// The options are those of uploads, with hyphens in their names.
#[derive(Debug, Clone)]
pub(super) struct CsvArguments(pub CsvOptions);

impl FromArgMatches for CsvArguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut arguments = Self(CsvOptions::new(|name| format!("--{}", name.replace('_', "-"))));
        arguments.update_from_arg_matches(matches).map(|()| arguments)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let mut given =
            CsvOptions::all().into_iter().filter_map(|(name, _)| Some((name, matches.get_one::<String>(name)?)));
        let set = given.try_for_each(|(name, value)| self.0.set(name, value));
        set.map_err(|cause| clap::Error::raw(error::ErrorKind::InvalidValue, cause))
    }
}

impl Args for CsvArguments {
    fn augment_args(command: Command) -> Command {
        let argument = |(name, meaning): (&'static str, &'static str)| {
            // clap keeps names for the life of the program.
            let long: &'static str = name.replace('_', "-").leak();
            let argument = Arg::new(name)
                .long(long)
                .value_name("VALUE")
                .allow_hyphen_values(matches!(name, "time_zone" | "missing"));
            argument.help(meaning).requires("csv").help_heading("Options of --csv")
        };
        command.args(CsvOptions::all().into_iter().map(argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// Sends the rows in chunks. Returns the failure that has ended the file early.
pub(super) fn read(
    mut reader: impl Read,
    (options, format): (CsvOptions, &LineFormat),
    sender: &mpsc::Sender<Result<Chunk, Failure>>,
) -> Result<(), Failure> {
    let (mut input, mut buffer) = (CsvInput::new(options, LINE_BYTES_MAX), vec![0; BUFFER_BYTES]);
    loop {
        let read = match reader.read(&mut buffer) {
            Err(cause) if cause.kind() == ErrorKind::Interrupted => continue,
            read => read.map_err(|cause| Failure::new(format!("cannot read the input: {cause}")))?,
        };
        if read == 0 {
            input.finish()
        } else {
            input.push(&buffer[..read])
        }
        let mut chunk = Chunk { records: Vec::new(), bytes: read as u64 };
        let rows = (|| {
            while let Some((line, row)) = input.next_row().map_err(Failure::new)? {
                let row = row.map_err(|cause| Failure::new(format!("line {line}: {cause}")))?;
                chunk.records.push((line, record(row, format)));
            }
            Ok(())
        })();
        // The receiver is gone if sending has failed.
        if sender.blocking_send(Ok(chunk)).is_err() || rows.is_err() || read == 0 {
            input.notes().iter().for_each(|note| output::note(note));
            return rows;
        }
    }
}

fn record(row: CsvRow, format: &LineFormat) -> ProducerRecord {
    let has_type = format.headers.iter().any(|header| header.name.eq_ignore_ascii_case(b"content-type"));
    let content_type =
        (!has_type).then(|| Header { name: "content-type".into(), value: Some("application/json".into()) });
    ProducerRecord {
        topic: format.topic.clone(),
        partition: format.partition,
        key: row.key.map(Into::into),
        value: Some(row.value.into()),
        timestamp_ms: row.timestamp_ms.or(format.timestamp_ms),
        headers: content_type.into_iter().chain(format.headers.iter().cloned()).collect(),
    }
}
