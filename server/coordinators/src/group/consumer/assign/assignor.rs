//! The available assignors and their input.

use std::sync::Arc;

use uuid::Uuid;

use super::{even, even_mixed, range};
use crate::group::record::Partitions;

/// A server-side assignor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// `uniform`.
    Uniform,
    /// `range`.
    Range,
}

/// A member, as an assignor sees it.
#[derive(Debug, Clone, Copy)]
pub struct AssignorMember<'a> {
    /// The id.
    pub id: &'a Arc<str>,
    /// The instance id of a static member.
    pub instance_id: Option<&'a str>,
    /// The index of the member's subscription.
    pub subscription: usize,
    /// The member's previous target assignment.
    pub target: &'a Partitions,
}

/// The distinct subscriptions of a group, usually just one. Each lists topics with their partition counts, sorted by
/// id.
#[derive(Debug, Default)]
pub struct Subscriptions {
    /// The subscriptions by index.
    pub lists: Vec<Vec<(Uuid, i32)>>,
}

impl Subscriptions {
    /// Adds a subscription, which may contain duplicates, and returns its index.
    pub fn add(&mut self, mut topics: Vec<(Uuid, i32)>) -> usize {
        topics.sort_unstable();
        topics.dedup();
        if self.lists.first() == Some(&topics) {
            return 0;
        }
        self.lists.push(topics);
        self.lists.len() - 1
    }
}

impl Assignor {
    /// Looks up an assignor by its Kafka name.
    pub fn of_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Computes the target of each member, in the order of `members`. Every subscribed partition goes to exactly one
    /// member.
    pub fn assign(self, members: &[AssignorMember<'_>], subscriptions: &Subscriptions) -> Vec<Partitions> {
        match (self, subscriptions.lists.as_slice()) {
            (Self::Range, _) => range::assign(members, subscriptions),
            (Self::Uniform, []) => vec![Partitions::new(); members.len()],
            (Self::Uniform, [topics]) => even::assign(members, topics),
            (Self::Uniform, _) => even_mixed::assign(members, subscriptions),
        }
    }
}
