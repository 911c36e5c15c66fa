//! What a follower reads.

use std::sync::Arc;

use tidemark_client::{Cursor, Missed, ReadError, Record};
use tokio::time::Instant;

use super::{many::ManyTopics, one::OneTopic};

#[derive(Debug)]
pub(super) enum Source {
    One(Box<OneTopic>),
    Many(Box<ManyTopics>),
}

/// The result of one step.
pub(super) enum Read {
    Record(Arc<str>, i32, Record),
    Missed(Missed),
    Nothing,
    End,
}

impl Source {
    /// Waits for new records until `deadline` at most. The future is cancel-safe.
    pub async fn step(&mut self, deadline: Option<Instant>) -> Result<Read, ReadError> {
        match self {
            Self::One(topic) => topic.step(deadline).await,
            Self::Many(topics) => Ok(topics.step(deadline).await),
        }
    }

    pub fn is_caught_up(&self) -> bool {
        match self {
            Self::One(topic) => topic.is_caught_up(),
            Self::Many(topics) => topics.is_caught_up(),
        }
    }

    /// Returns the position after the records that were returned, for each topic.
    pub fn cursors(&self) -> Vec<(Arc<str>, Cursor)> {
        match self {
            Self::One(topic) => vec![(topic.name.clone(), topic.cursor())],
            Self::Many(topics) => topics.cursors(),
        }
    }
}
