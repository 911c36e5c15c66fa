//! Shows how far an export is: as a bar on a terminal, and otherwise as a line every few seconds.

use std::{
    io::{IsTerminal, stderr},
    time::Duration,
};

use indicatif::{HumanCount, ProgressBar};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{
    output,
    progress::{self, Unit},
};

const LINE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Meter {
    bar: ProgressBar,
    offsets: u64,
    /// When the next line is due, unless stderr is a terminal.
    due: Option<Mutex<Instant>>,
}

impl Meter {
    /// `is_seen` is false if a bar would mix with the table.
    pub fn new(offsets: u64, is_seen: bool) -> Self {
        let is_terminal = stderr().is_terminal();
        let due = (!is_terminal).then(|| Mutex::new(Instant::now() + LINE_INTERVAL));
        Self { bar: progress::bar(is_terminal && is_seen, Some(offsets), Unit::Records), offsets, due }
    }

    pub fn sampled(&self, records: u64) {
        if records.is_multiple_of(4096) {
            let text = || format!("{} records read to choose the columns", HumanCount(records));
            self.bar.set_message(text());
            self.line(text);
        }
    }

    pub fn exported(&self, offsets: u64) {
        self.bar.set_message("");
        self.bar.set_position(offsets);
        self.line(|| format!("{} of {} offsets exported", HumanCount(offsets), HumanCount(self.offsets)));
    }

    pub fn note(&self, line: &str) {
        self.bar.suspend(|| output::note(line));
    }

    fn line(&self, text: impl FnOnce() -> String) {
        if let Some(mut due) = self.due.as_ref().map(Mutex::lock).filter(|due| **due <= Instant::now()) {
            *due = Instant::now() + LINE_INTERVAL;
            output::note(&text());
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
