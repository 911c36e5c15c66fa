//! Tells systemd that the service has started.

use std::os::{
    linux::net::SocketAddrExt,
    unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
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
    let address = name
        .as_bytes()
        .strip_prefix(b"@")
        .map_or_else(|| SocketAddr::from_pathname(&name), SocketAddr::from_abstract_name);
    if let Err(error) = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)) {
        tracing::warn!(%error, "systemd cannot be told that the broker has started");
    }
}
