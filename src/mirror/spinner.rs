//! Shows on a terminal what a long mirror command is doing.

use std::time::Duration;

use indicatif::ProgressBar;
use tidemark_mirror::Progress;

/// Runs `work` with a spinner on stderr, which is hidden unless stderr is a terminal.
pub(super) async fn with_spinner<T>(work: impl AsyncFnOnce(Progress<'_>) -> T) -> T {
    let spinner = ProgressBar::new_spinner();
    spinner.enable_steady_tick(Duration::from_millis(200));
    let result = work(&|line| spinner.set_message(line.to_owned())).await;
    spinner.finish_and_clear();
    result
}
