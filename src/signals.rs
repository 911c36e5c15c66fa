//! Handles SIGTERM and Ctrl-C. The first signal starts a clean shutdown, and the second exits immediately.
//! SIGHUP, SIGUSR1 and SIGUSR2 are ignored.

use tidemark_server::tasks::{self, TaskKind};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::watch,
};

use crate::failure::Failure;

/// SIGXFSZ on Linux.
const FILE_TOO_LARGE: i32 = 25;
/// The exit code after a second signal: 128 + SIGINT, as in shells.
const EXIT_AT_ONCE: i32 = 130;

/// Installs the handlers. The returned value becomes true at the first signal.
pub(crate) fn watch() -> Result<watch::Receiver<bool>, Failure> {
    let failed = |cause: std::io::Error| Failure::new(format!("cannot wait for signals: {cause}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    // By default SIGXFSZ kills the process. With a handler, a write beyond `ulimit -f` fails and is reported like any
    // other.
    drop(signal(SignalKind::from_raw(FILE_TOO_LARGE)).map_err(failed)?);
    // A closed terminal or a log rotation sends SIGHUP, which would kill the process too.
    // So would the two signals that scripts send to Mosquitto before a backup.
    for kind in [SignalKind::hangup(), SignalKind::user_defined1(), SignalKind::user_defined2()] {
        drop(signal(kind).map_err(failed)?);
    }
    let (stop, stopped) = watch::channel(false);
    tasks::spawn(TaskKind::Signals, async move {
        let name = next(&mut terminate, &mut interrupt).await;
        tracing::info!(signal = name, "stopping; a second signal exits immediately");
        stop.send_replace(true);
        next(&mut terminate, &mut interrupt).await;
        tracing::warn!("exiting without a clean shutdown; acknowledged records are recovered at the next start");
        std::process::exit(EXIT_AT_ONCE);
    });
    Ok(stopped)
}

async fn next(terminate: &mut Signal, interrupt: &mut Signal) -> &'static str {
    tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    }
}
