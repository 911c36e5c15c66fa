//! Tells the check when a table has no room for what clients want to store.

use std::time::Duration;

use tidemark_server_gateway::StateTable;
use tidemark_system::Mutex;
use tokio::time::Instant;

/// A table with more than this many twentieths of its limit is full for most clients.
const FULL_TWENTIETHS: usize = 19;
/// Below that, a refusal is reported for this long, unless the table shrinks.
const REFUSAL_SHOWN: Duration = Duration::from_secs(600);

/// The time of the last refusal, and the size of the table then.
#[derive(Default)]
pub(crate) struct Fullness(Mutex<Option<(Instant, usize)>>);

impl Fullness {
    pub fn note_refusal(&self, table: &StateTable) {
        *self.0.lock() = Some((Instant::now(), table.bytes()));
    }

    /// `refused` says what clients cannot do, and `setting` is the key of the limit.
    pub fn describe(
        &self,
        table: &StateTable,
        (setting, bytes_max): (&str, usize),
        refused: &str,
        advice: &str,
    ) -> Option<String> {
        let bytes = table.bytes();
        let has_refused = self.0.lock().is_some_and(|(at, then)| at.elapsed() < REFUSAL_SHOWN && bytes >= then);
        (has_refused || bytes > bytes_max / 20 * FULL_TWENTIETHS).then(|| {
            format!("{refused}, because {bytes} of the {bytes_max} bytes of {setting} are used; {advice}, or raise that setting")
        })
    }
}
