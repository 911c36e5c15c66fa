//! Why a connection's task is woken.

use std::{ops::Deref, sync::atomic::AtomicI64};

use tidemark_server_gateway::Flags;

/// There may be something to send.
pub(crate) const WORK: u8 = 1;
/// The row that names the session's owner has changed.
pub(crate) const OWNER_CHANGED: u8 = 2;
/// The client has connected again.
pub(crate) const TAKEN_OVER: u8 = 4;
pub(crate) const STOPPING: u8 = 8;
/// The client's user was removed.
pub(crate) const USER_REMOVED: u8 = 16;

#[derive(Default)]
pub(crate) struct Signal {
    flags: Flags,
    /// The epoch of the connection's claim, once it has one.
    pub epoch: AtomicI64,
}

impl Deref for Signal {
    type Target = Flags;

    fn deref(&self) -> &Flags {
        &self.flags
    }
}
