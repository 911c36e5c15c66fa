//! The settings that replace Tidemark's users, ACLs and limits for some clients.

use std::{fmt, sync::Arc};

use tokio::sync::Semaphore;

use super::{AclFile, PasswordFile, Renaming, Watched};
use crate::packet::Version;

/// Where a listener finds the user name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum UserSource {
    #[default]
    Connect,
    CommonName,
    Subject,
}

/// The logins, the permissions and the limits of one of Mosquitto's listeners. The default admits nobody, and limits nothing.
#[derive(Default)]
pub struct Policy {
    pub(crate) passwords: Option<Arc<Watched<PasswordFile>>>,
    pub(crate) acls: Option<Arc<Watched<AclFile>>>,
    pub(crate) allows_anonymous: bool,
    pub(crate) user_source: UserSource,
    pub(crate) user_is_client_id: bool,
    pub(crate) needs_client_id: bool,
    pub(crate) client_id_prefix: String,
    pub(crate) auto_id_prefix: Option<String>,
    pub(crate) refused_versions: Vec<Version>,
    pub(crate) places: Option<Arc<Semaphore>>,
    pub(crate) qos_max: Option<u8>,
    /// A message with a lower QoS is delivered with this one, as far as the subscription allows.
    pub(crate) qos_min: u8,
    /// Whether a session also gets the messages at QoS 0 for which it was away.
    pub(crate) queues_qos0: bool,
    /// The same for retained messages alone, without which the two ends of a bridge would keep different values.
    pub(crate) queues_retained: bool,
    /// The messages from its absence that a session gets, and the bytes of their payloads.
    pub(crate) queued_max: [Option<usize>; 2],
    pub(crate) refuses_retained: bool,
    /// The messages in flight to a client that cannot name a limit.
    pub(crate) window: Option<usize>,
    pub(crate) aliases_in_max: Option<u16>,
    pub(crate) aliases_out_max: Option<u16>,
    pub(crate) renaming: Renaming,
    /// Whether the messages come from the edges, to which they must not return.
    pub(crate) is_from_sites: bool,
}

impl Policy {
    pub(crate) fn highest_qos(&self) -> u8 {
        self.qos_max.unwrap_or(2)
    }

    /// Whether an ACL file or a mount point keeps some messages from clients that have logged in.
    pub fn limits_topics(&self) -> bool {
        self.acls.is_some() || !matches!(self.renaming, Renaming::None)
    }

    /// Whether a client needs neither a password nor a certain id.
    pub fn admits_everybody(&self) -> bool {
        self.allows_anonymous && self.client_id_prefix.is_empty()
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policy").finish_non_exhaustive()
    }
}
