//! Adds and removes voters of the metadata quorum (Kafka `AddVoterHandler`, `RemoveVoterHandler`). This file validates
//! a request against the image, and the `MetadataLog` changes its members.

use std::time::Duration;

use uuid::Uuid;

use super::{controller::Controller, error::ControllerError, log::ProposeError};

/// A voter, as a client names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterKey {
    /// The expected cluster id. `None` matches any.
    pub cluster_id: Option<String>,
    /// The id of the voter's broker.
    pub broker_id: i32,
    /// The expected id of the data directory. Nil matches any.
    pub directory_id: Uuid,
}

/// A change of the metadata log's replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VoterChange {
    /// Makes an observer a voter, once it has all committed records.
    Add {
        /// The id of the observer.
        broker_id: i32,
        /// How long the new voter may take to catch up.
        within: Duration,
    },
    /// Makes a voter an observer.
    Remove {
        /// The id of the voter.
        broker_id: i32,
    },
    /// Stops the replication to an observer.
    Forget {
        /// The id of the observer.
        broker_id: i32,
    },
}

/// The reason why a change of voters failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VoterError {
    /// The broker is already a voter.
    #[error("it is already a voter")]
    Votes,
    /// The broker is not a voter.
    #[error("it is not a voter")]
    HasNoVote,
    /// The broker does not follow the log.
    #[error("it does not follow the metadata log")]
    DoesNotFollow,
    /// The last voter cannot be removed.
    #[error("it is the only voter")]
    OnlyVoter,
    /// The log of a single broker always has one replica.
    #[error("this broker is not in a cluster; restart it with --voters so that other brokers can join")]
    Alone,
    /// Another broker leads the log.
    #[error("another broker leads the metadata log")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<i32>,
    },
    /// The change timed out, but may still complete.
    #[error("the change timed out: {0}")]
    NotInTime(String),
}

impl Controller {
    /// Makes an observer of the metadata log a voter.
    ///
    /// # Errors
    /// The broker is already a voter, is unknown, or does not catch up in time.
    pub async fn add_voter(&self, voter: &VoterKey, within: Duration) -> Result<(), ControllerError> {
        self.check_voter(voter).await?;
        self.change_voter(voter, VoterChange::Add { broker_id: voter.broker_id, within }).await?;
        tracing::info!(broker_id = voter.broker_id, "the broker is now a voter of the metadata quorum");
        Ok(())
    }

    /// Makes a voter an observer.
    ///
    /// # Errors
    /// The broker is not a voter, or is the last one. NOT_CONTROLLER if it is this broker and the leadership has moved.
    pub async fn remove_voter(&self, voter: &VoterKey) -> Result<(), ControllerError> {
        self.check_voter(voter).await?;
        self.change_voter(voter, VoterChange::Remove { broker_id: voter.broker_id }).await?;
        tracing::info!(broker_id = voter.broker_id, "the broker is no longer a voter of the metadata quorum");
        Ok(())
    }

    async fn check_voter(&self, voter: &VoterKey) -> Result<(), ControllerError> {
        self.lead().await?;
        let image = self.image.load();
        if voter.cluster_id.as_deref().is_some_and(|cluster_id| cluster_id != image.cluster_id()) {
            return Err(ControllerError::InconsistentClusterId);
        }
        // Only the log knows an unregistered voter, and the log has no directory ids.
        let directory = image.broker(voter.broker_id).map_or(Uuid::nil(), |broker| broker.directory_id);
        if !voter.directory_id.is_nil() && !directory.is_nil() && directory != voter.directory_id {
            let broker_id = voter.broker_id;
            return Err(ControllerError::VoterNotFound(format!("Broker {broker_id} has a different directory id.")));
        }
        Ok(())
    }

    async fn change_voter(&self, voter: &VoterKey, change: VoterChange) -> Result<(), ControllerError> {
        let broker_id = voter.broker_id;
        let describe = |error: &VoterError| format!("Broker {broker_id}: {error}.");
        self.log.change_voters(change).await.map_err(|error| match error {
            VoterError::Votes => ControllerError::DuplicateVoter(describe(&error)),
            VoterError::HasNoVote | VoterError::DoesNotFollow => ControllerError::VoterNotFound(describe(&error)),
            VoterError::OnlyVoter => ControllerError::InvalidRequest(describe(&error)),
            VoterError::Alone => ControllerError::FixedVoters(error.to_string()),
            VoterError::NotLeader { leader } => ProposeError::NotController { leader }.into(),
            VoterError::NotInTime(_) => ControllerError::TimedOut(describe(&error)),
        })
    }
}
