//! Tells systemd that the service has started.

use std::os::unix::{
    ffi::OsStrExt,
    net::{SocketAddr, UnixDatagram},
};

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
        tracing::warn!(%error, "systemd cannot be told that the broker has started");
    }
}
