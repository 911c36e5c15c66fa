//! Tells systemd that the service has started, and that it still runs.

use std::{
    os::unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

use tidemark_server::tasks::{self, TaskKind};

/// Feeds the watchdog, if the unit has one. The task shares the threads that serve requests, so it stops when they do.
///
/// It does not follow the broker's standing. A restart cures neither a link nor a disk, and would silence their report.
pub(super) fn feed_watchdog() {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let is_meant = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    let Some(limit) = number("WATCHDOG_USEC").filter(|limit| is_meant && *limit > 0) else { return };
    tasks::spawn(TaskKind::Liveness, async move {
        loop {
            notify("WATCHDOG=1");
            tokio::time::sleep(Duration::from_micros(limit) / 3).await;
        }
    });
}

/// A member of a cluster does not wait for the others first, because a site must also boot while they are away.
pub(super) fn notify_waiting() {
    notify("READY=1\nSTATUS=The broker is waiting for its cluster.");
}

pub(super) fn notify_serving() {
    notify("READY=1\nSTATUS=The broker is serving.");
}

fn notify(state: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let address = match name.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', rest @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(rest),
        path => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(path)),
    };
    if let Err(error) = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)) {
        tracing::warn!(%error, "systemd cannot be told that the broker runs");
    }
}
