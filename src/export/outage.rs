//! Lets a following export wait for a store that does not answer, and says so.

use std::time::Duration;

use indicatif::HumanDuration;
use tidemark_store::{ErrorKind, StoreError};
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use crate::output;

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const NOTE_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Outage {
    waits: bool,
    /// When the current outage was last mentioned.
    noted: Mutex<Option<Instant>>,
}

impl Outage {
    /// Unless the export `waits`, a failed request ends it.
    pub fn new(waits: bool) -> Self {
        Self { waits, noted: Mutex::default() }
    }

    /// Repeats a request for as long as the store is unavailable.
    pub async fn outlast<T>(&self, request: impl AsyncFn() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let (began, mut pause) = (Instant::now(), FIRST_PAUSE);
        loop {
            match request().await {
                Err(error) if self.waits && error.kind == ErrorKind::Unavailable => self.note(&error),
                result => {
                    if pause > FIRST_PAUSE && self.noted.lock().take().is_some() {
                        output::note(&format!("the store answers again after {}", HumanDuration(began.elapsed())));
                    }
                    return result;
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn note(&self, error: &StoreError) {
        let mut noted = self.noted.lock();
        if noted.is_none_or(|noted| noted.elapsed() >= NOTE_INTERVAL) {
            *noted = Some(Instant::now());
            output::note(&format!(
                "tidemark: {error}\n  the export falls behind, and tries again until the store answers"
            ));
        }
    }
}
