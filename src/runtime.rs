//! Runs the future of a command on a tokio runtime.

use futures_util::FutureExt;
use tokio::runtime::Runtime;

/// Blocks until the command ends. The future is boxed, because tokio would otherwise be compiled again for each
/// command, and each command once for every scheduler.
pub(crate) fn block_on<T>(runtime: &Runtime, command: impl Future<Output = T>) -> T {
    runtime.block_on(command.boxed_local())
}
