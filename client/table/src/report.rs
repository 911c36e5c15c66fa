//! What an export has to say besides its table, and why one fails.

use tidemark_client::{ClientError, Missed, ReadError};
use tidemark_query::{Count, Decoder, FollowError, Query, RecordFilter, SchemaError, Tally};

/// The most reports of missed records that are kept.
pub(crate) const MISSED_MAX: usize = 100;

/// Why an export cannot be completed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// Records cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The source of the schemas cannot be read.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// A pattern matches no topic.
    #[error("no topic that this user may see matches {0}")]
    NoTopic(String),
    /// The bounds are in the wrong order.
    #[error("the range ends before it begins")]
    Reversed,
    /// Records of the range are gone.
    #[error("the table would be incomplete: {0}")]
    Missed(Missed),
    /// A strict export has met a record that does not fit. The text has its place and the cause.
    #[error("a record does not fit the columns: {0}")]
    Misfit(String),
    /// An incremental export has met a record that cannot be decoded. The text has its place and the cause.
    #[error("a record cannot be decoded: {0}")]
    Undecoded(String),
    /// The latest values of a partition need too much memory.
    #[error("partition {0} has more than {1} keys, which is the limit for latest values")]
    TooManyKeys(String, usize),
    /// The table cannot be encoded.
    #[error("cannot write Parquet: {0}")]
    Parquet(String),
}

impl From<ClientError> for ExportError {
    fn from(error: ClientError) -> Self {
        Self::Read(error.into())
    }
}

#[doc(hidden)]
impl From<FollowError> for ExportError {
    fn from(error: FollowError) -> Self {
        match error {
            FollowError::Read(error) => error.into(),
            FollowError::Schema(error) => error.into(),
            other => ClientError::Invalid(other.to_string()).into(),
        }
    }
}

/// The counts of an export.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The rows that were written.
    pub rows: u64,
    /// The rows with a null in place of a field that does not fit. Their column `_raw` has the value.
    pub misfits: Count,
    /// What the condition has met.
    pub tally: Tally,
    /// The records that could not be decoded.
    pub undecoded: Count,
    /// The records that could be decoded only in part.
    pub partly_decoded: Count,
    /// The records that an export of latest values has left out for lack of a key.
    pub keyless: Count,
    /// The rows of CSV in which text got an apostrophe.
    pub formulas: Count,
    /// The first reports of missed records.
    pub missed: Vec<Missed>,
    /// The offsets of all such reports.
    pub missed_offsets: u64,
    /// The first sentences about anything else.
    pub remarks: Vec<String>,
}

impl Report {
    /// Returns the error that ends the export, unless that may go on.
    pub(crate) fn miss(&mut self, missed: Missed, is_allowed: bool) -> Result<(), ExportError> {
        let failure = (!is_allowed && !missed.precedes_first_record()).then(|| ExportError::Missed(missed.clone()));
        self.missed_offsets += missed.offsets.end.abs_diff(missed.offsets.start);
        self.missed.extend((self.missed.len() < MISSED_MAX).then_some(missed));
        failure.map_or(Ok(()), Err)
    }

    pub(crate) fn remark(&mut self, sentence: String) {
        if self.remarks.len() < MISSED_MAX && !self.remarks.contains(&sentence) {
            self.remarks.push(sentence);
        }
    }

    pub(crate) fn take_counts(&mut self, filter: &RecordFilter) {
        self.tally.clone_from(&filter.tally);
        filter.decoder().into_iter().for_each(|decoder| self.take_decoding(decoder));
    }

    pub(crate) fn take_decoding(&mut self, decoder: &Decoder) {
        (self.undecoded, self.partly_decoded) = (decoder.undecoded.clone(), decoder.partly_decoded.clone());
    }

    /// Returns the error of a strict export.
    pub(crate) fn require_fit(&self) -> Result<(), ExportError> {
        let explained = [&self.undecoded, &self.partly_decoded, &self.misfits].into_iter().chain(self.tally.failures());
        let mut counts = explained.map(|count| (count, "")).chain(self.tally.doubtful());
        counts
            .find(|(count, _)| count.records > 0)
            .map_or(Ok(()), |(count, cause)| Err(ExportError::Misfit(count.first.clone() + cause)))
    }

    /// Returns the counts by their stable names.
    pub fn counts(&self) -> [(&'static str, u64); 7] {
        [
            ("rows", self.rows),
            ("misfits", self.misfits.records),
            ("unreadable", self.tally.failures().iter().map(|count| count.records).sum()),
            ("undecoded", self.undecoded.records + self.partly_decoded.records),
            ("keyless", self.keyless.records),
            ("formulas", self.formulas.records),
            ("missed_offsets", self.missed_offsets),
        ]
    }

    /// Returns a sentence for everything that is not simply in the table.
    pub fn notes(&self, query: &Query) -> Vec<String> {
        let counted = [
            Decoder::note_about(&self.undecoded, &self.partly_decoded),
            self.misfits.note("did not fit the columns; the column _raw has the whole value of each"),
            self.keyless.note("had no key, and therefore no row"),
            self.formulas.note("had text that a spreadsheet would run as a formula, which got an apostrophe"),
        ];
        self.missed
            .iter()
            .map(Missed::to_string)
            .chain(self.tally.notes(query))
            .chain(counted.into_iter().flatten())
            .chain(self.remarks.iter().cloned())
            .collect()
    }
}
