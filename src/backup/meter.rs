//! Shows the progress of a backup, as a bar or as lines.

use std::{io::IsTerminal, time::Duration};

use indicatif::{DecimalBytes, ProgressBar};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{
    output,
    progress::{self, Unit},
};

/// Without a terminal, progress is a line in this time.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The bar, and the current step with the time of its last line.
pub(crate) struct Meter(ProgressBar, Mutex<(&'static str, Instant)>);

impl Meter {
    pub fn new(total: Option<u64>) -> Self {
        Self(progress::bar(std::io::stderr().is_terminal(), total, Unit::Bytes), Mutex::new(("", Instant::now())))
    }

    pub fn add(&self, step: &'static str, bytes: u64) {
        let (bar, (current, reported)) = (&self.0, &mut *self.1.lock());
        if std::mem::replace(current, step) != step {
            bar.reset();
            bar.set_message(step);
        }
        bar.inc(bytes);
        if bar.is_hidden() && reported.elapsed() > REPORT_EVERY {
            *reported = Instant::now();
            output::note(&format!("{step}: {} so far", DecimalBytes(bar.position())));
        }
    }
}
