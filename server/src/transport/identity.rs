//! The identities of brokers, and the lanes between them.

use uuid::Uuid;

/// The identity of this broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id, at most 200 bytes. If it is empty, [`join_cluster`](super::Transport::join_cluster) sets it
    /// later.
    pub cluster_id: String,
    /// `node.id`.
    pub broker_id: i32,
    /// The id of the data directory, which changes when the directory is wiped.
    pub incarnation: Uuid,
}

/// The identity of a calling broker, from its handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caller {
    /// The caller's `node.id`.
    pub broker_id: i32,
    /// The id of the caller's data directory.
    pub incarnation: Uuid,
    /// Whether the caller has no cluster yet. It may then only ask for the cluster id.
    pub is_unjoined: bool,
}

/// Which of the connections to a broker carries a call. Lanes do not wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Calls that need a prompt response: appends, heartbeats and votes.
    Append,
    /// Calls that may take long: snapshots, catching up, forwarded requests.
    Bulk,
    /// Pings, which wait for nothing else and never take a detour.
    #[doc(hidden)]
    Ping,
}

impl Lane {
    pub(super) const ALL: [Self; 3] = [Self::Append, Self::Bulk, Self::Ping];

    pub(super) fn code(self) -> u8 {
        match self {
            Self::Append => 0,
            Self::Bulk => 1,
            Self::Ping => 2,
        }
    }

    pub(super) fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.code() == code)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Bulk => "bulk",
            Self::Ping => "ping",
        }
    }
}
