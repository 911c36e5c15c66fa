//! The type configuration and timeouts of openraft.

use std::sync::Arc;

use openraft::{Config, ConfigError, SnapshotPolicy, impls::leader_id_std};

use super::{
    entry::{Entry, Payload, RaftCommand},
    proposal::ProposalResponder,
    state_machine::MemberStateMachine,
};
use crate::raft::node_id::NodeId;

/// The openraft types that all Raft groups use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftTypes;

impl openraft::RaftTypeConfig for RaftTypes {
    type D = RaftCommand;
    type R = ();
    type NodeId = NodeId;
    type Node = openraft::EmptyNode;
    type Membership = RaftMembership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, openraft::EmptyNode>;
    type Term = u64;
    /// A term has at most one leader, so the term can serve as the leader epoch.
    type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = openraft::TokioRuntime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::batch::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// The openraft instance of one member.
pub(super) type Raft = openraft::Raft<RaftTypes, MemberStateMachine>;
pub(super) type LogId = openraft::type_config::alias::LogIdOf<RaftTypes>;
pub(super) type Vote = openraft::type_config::alias::VoteOf<RaftTypes>;
pub(super) type RaftMembership = openraft::Membership<NodeId, openraft::EmptyNode>;
pub(super) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<RaftTypes>;

/// The capacity of openraft's queues. The limits on pending proposals are reached long before it.
const QUEUE_ENTRIES: u64 = 8192;

/// Timeouts that trade fast failover against the cost of idle Raft groups.
///
/// openraft adds two delays before an election. A follower honours its leader's lease for `election_ms_max` after the
/// last contact, and then waits for an election timeout. If the leader's broker is known to be down (see `failover`),
/// only the lease applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftGroupTiming {
    /// Milliseconds between two heartbeats of a leader.
    pub heartbeat_ms: u64,
    /// The minimum time between the end of the leader's lease and an election.
    pub election_ms_min: u64,
    /// The maximum time between the end of the lease and an election. This is also the length of the lease.
    pub election_ms_max: u64,
}

impl RaftGroupTiming {
    /// Derives all timeouts from the length of the lease.
    #[doc(hidden)]
    pub fn with_lease_ms(lease_ms: u64) -> Self {
        Self { heartbeat_ms: lease_ms / 2, election_ms_min: lease_ms * 3 / 4, election_ms_max: lease_ms }
    }

    /// Stretches a delay that suits the default timeouts, if these are longer.
    pub(crate) fn stretch(self, delay: std::time::Duration) -> std::time::Duration {
        delay.mul_f64(self.lease().div_duration_f64(Self::default().lease()).max(1.0))
    }

    /// The time between two heartbeats of a session between brokers.
    pub(super) fn session_interval(self) -> std::time::Duration {
        self.lease() / 4
    }

    /// How long a follower refuses to vote after the last contact with its leader.
    pub(super) fn lease(self) -> std::time::Duration {
        std::time::Duration::from_millis(self.election_ms_max)
    }
}

impl Default for RaftGroupTiming {
    fn default() -> Self {
        Self::with_lease_ms(1000)
    }
}

/// Derives the configuration of an instance that `watch` times.
pub(super) fn without_timers(ticking: &Config) -> Arc<Config> {
    Arc::new(Config {
        // An idle leader has no lease, and must get one at once for the next record.
        quorum_loss_probe_interval: None,
        // A new session with the follower's broker ends the pause.
        backoff: Some("200ms 400ms 800ms 1600ms".to_owned()),
        ..ticking.clone()
    })
}

/// Builds the configuration of the instances that run openraft's own timers.
///
/// # Errors
/// Fails if the timeouts are inconsistent.
pub(super) fn config(timing: RaftGroupTiming) -> Result<Arc<Config>, ConfigError> {
    let config = Config {
        cluster_name: "tidemark".to_owned(),
        heartbeat_interval: timing.heartbeat_ms,
        // A follower that was just sent entries needs no heartbeat. A longer interval would require a longer lease.
        heartbeat_min_interval: Some(timing.heartbeat_ms / 5),
        election_timeout_min: timing.election_ms_min,
        election_timeout_max: timing.election_ms_max,
        enable_pre_vote: Some(true),
        // A leader that has lost its quorum stays silent for this long, so that its heartbeats do not prevent an
        // election.
        quorum_loss_probe_interval: Some(2 * timing.election_ms_max),
        // A former leader would campaign without a pre-vote, even with an unconfirmed log.
        enable_leader_restore: Some(false),
        // Entries that a follower lost under write caching are sent again. Incarnations protect against lost votes.
        allow_log_reversion: Some(true),
        // The log start offset decides what is purged, regardless of the number of entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 300,
        // A snapshot is sent in chunks, and each chunk has its own timeout.
        install_snapshot_timeout: 600_000,
        api_channel_size: Some(QUEUE_ENTRIES),
        notification_channel_size: Some(QUEUE_ENTRIES),
        ..Config::default()
    };
    #[cfg(any(test, feature = "test-hooks"))]
    let config = planted(config);
    Ok(Arc::new(config.validate()?))
}

#[cfg(any(test, feature = "test-hooks"))]
fn planted(config: Config) -> Config {
    use crate::os::planted::Bug;
    let allow_log_reversion = Some(!Bug::LostEntriesNotRepaired.is_planted());
    Config { allow_log_reversion, ..config }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_that_protect_acknowledged_records_are_set() {
        let config = config(RaftGroupTiming::default()).unwrap();
        assert_eq!((config.enable_leader_restore, config.enable_pre_vote), (Some(false), Some(true)));
        assert_eq!((config.heartbeat_interval, config.heartbeat_min_interval), (500, Some(100)));
        assert_eq!((config.election_timeout_min, config.election_timeout_max), (750, 1000));
        assert_eq!((config.quorum_loss_probe_interval, &config.snapshot_policy), (Some(2000), &SnapshotPolicy::Never));
        assert_eq!((config.allow_log_reversion, config.max_in_snapshot_log_to_keep), (Some(true), u64::MAX));
    }
}
