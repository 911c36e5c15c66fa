//! What may be done over the edge link. These rules replace the ACLs, and also hold without an authorizer.
//!
//! An edge may be stolen, so it gets only what its two mirrors need. One permission of Kafka's covers several APIs, so
//! each rule that allows a change also names the API, and a new API is closed until it is named here.

use std::{collections::BTreeSet, sync::Arc};

use kafka_protocol::{error::ResponseError, messages::ApiKey, protocol::Request};
use tidemark_wire::{
    continuation::ContinueCopyRequest,
    copy_history::{STATE_TOPIC, prefix_of_state_topic},
    edge::{DOWN_PREFIX, DOWN_TO_ALL_PREFIX},
    mirror::{AlterMirrorsRequest, MirrorAppendRequest, ReportMirroredRequest},
    own_topics::{is_coordinated, is_protected, is_reserved, is_state},
    progress::ImportProgressRequest,
};

use super::{context::RequestContext, resource::ResourceError};
use crate::{
    auth::LinkRole,
    controller::{MirrorChange, MirrorStep},
    metadata::{
        Image, MirrorState,
        Operation::{self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write},
        ResourceType, Topic, TopicMirror,
    },
};

const PRODUCE: i16 = ApiKey::Produce as i16;
const METADATA: i16 = ApiKey::Metadata as i16;
const CREATE_TOPICS: i16 = ApiKey::CreateTopics as i16;
const CREATE_PARTITIONS: i16 = ApiKey::CreatePartitions as i16;
const DELETE_RECORDS: i16 = ApiKey::DeleteRecords as i16;
const COMMIT: i16 = ApiKey::OffsetCommit as i16;
const RESET_QUEUE: i16 = ApiKey::AlterShareGroupOffsets as i16;
const ALTER_SETTINGS: i16 = ApiKey::IncrementalAlterConfigs as i16;

/// The beginnings of the settings that an edge may change. None of them removes a record or multiplies files.
const FOLLOWING_SETTINGS: [&str; 5] = [
    "compression.",
    "max.message.bytes",
    "message.timestamp.",
    tidemark_wire::edge::PRIORITY,
    tidemark_wire::payload::FORMAT,
];
/// The settings that an edge may choose only for a new copy, which has no history yet.
const INITIAL_SETTINGS: [&str; 5] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
];
/// The consumer groups that a reader from the core may join. Kafka's console consumer makes up the second kind.
const GROUPS_OF_THE_CORE: [&str; 2] = ["core.", "console-consumer-"];

/// Whether a user of the core may see a topic of this edge.
pub(super) fn is_shown_to_core(topic: &str) -> bool {
    !is_protected(topic) && !is_coordinated(topic)
}

/// Whether a mirror is turning an empty topic into a copy, or is giving it back. No operator's step looks like this.
pub(super) fn is_being_taken(mirror: &TopicMirror) -> bool {
    match mirror.state {
        MirrorState::Reversing => mirror.source_topic_id.is_nil(),
        MirrorState::Promoting => mirror.source_topic.is_empty(),
        _ => false,
    }
}

fn follows_edge(key: &str) -> bool {
    FOLLOWING_SETTINGS.iter().any(|start| key.starts_with(start))
}

impl RequestContext {
    pub(super) fn is_of_edge(&self) -> bool {
        self.connection.principal.link_role() == Some(LinkRole::Edge)
    }

    /// Returns the topics that the caller may describe, in the order of their names. For an edge, that costs the same
    /// however many others there are.
    pub(super) fn visible_topics<'a>(&self, image: &'a Image) -> Vec<&'a Arc<Topic>> {
        let is_visible = |topic: &&Arc<Topic>| self.may_describe_topic(&topic.name);
        if !self.is_of_edge() {
            return image.topics().filter(is_visible).collect();
        }
        let own = format!("{}.", self.connection.principal.name());
        let prefixes = BTreeSet::from([format!("{DOWN_PREFIX}{own}"), DOWN_TO_ALL_PREFIX.to_owned(), own]);
        prefixes.iter().flat_map(|prefix| image.topics_under(prefix)).filter(is_visible).collect()
    }

    /// Checks a permission of a principal that has arrived over the link.
    pub(super) fn may_over_link(
        &self,
        role: LinkRole,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> bool {
        let image = self.broker.controller.image();
        let mirror = image.topic(name).and_then(|topic| topic.mirror.as_ref());
        match (role, resource, operation) {
            (LinkRole::Edge, ResourceType::Topic, _) => {
                image.namespace(self.connection.principal.name()).is_some_and(|own| !own.is_of_tenant)
                    && self.edge_may(operation, name, mirror)
            }
            (LinkRole::CoreMirror, ResourceType::Topic, _) => {
                self.core_may_repair(operation, name, image.topic(name).map(|topic| &**topic))
            }
            (LinkRole::Edge | LinkRole::CoreMirror, ..) => false,
            (_, ResourceType::Topic, _) if !is_shown_to_core(name) => false,
            (_, ResourceType::Topic, Describe | DescribeConfigs | Read) | (_, ResourceType::Group, Describe) => true,
            (LinkRole::CoreWriter, ResourceType::Topic, _) => self.core_may_change(operation, name, mirror),
            // A failback gives the groups of the edge their offsets.
            (LinkRole::CoreWriter, ResourceType::Group, Read)
                if matches!(self.api_key, COMMIT | RESET_QUEUE | ImportProgressRequest::KEY) =>
            {
                true
            }
            (_, ResourceType::Group, Read) => GROUPS_OF_THE_CORE.iter().any(|start| name.starts_with(start)),
            _ => false,
        }
    }

    fn edge_may(&self, operation: Operation, topic: &str, mirror: Option<&TopicMirror>) -> bool {
        let is_own =
            |topic: &str| topic.split_once('.').is_some_and(|(first, _)| first == self.connection.principal.name());
        let reads = matches!(operation, Describe | DescribeConfigs | Read);
        if topic.strip_prefix(DOWN_PREFIX).is_some_and(is_own) {
            return reads || self.api_key == ReportMirroredRequest::KEY;
        } else if !is_own(topic) {
            return reads && topic.starts_with(DOWN_TO_ALL_PREFIX);
        } else if prefix_of_state_topic(topic).is_some() {
            return reads || self.api_key == PRODUCE;
        }
        let is_promoted = |mirror: &TopicMirror| matches!(mirror.state, MirrorState::Promoting | MirrorState::Promoted);
        match (operation, self.api_key) {
            (Describe | DescribeConfigs, _) => true,
            (Read, _) => !mirror.is_some_and(is_promoted),
            // The handlers of these two look at the state of the copy.
            (Write, MirrorAppendRequest::KEY) | (Create | Alter, AlterMirrorsRequest::KEY) => true,
            (Alter, ContinueCopyRequest::KEY) => true,
            (Alter, CREATE_PARTITIONS) | (AlterConfigs, ALTER_SETTINGS) => {
                mirror.is_some_and(|mirror| mirror.state == MirrorState::Mirroring)
            }
            _ => false,
        }
    }

    /// Allows `mirror status` and `mirror resume` for the copies of what the core has sent.
    fn core_may_repair(&self, operation: Operation, name: &str, topic: Option<&Topic>) -> bool {
        let came_down = |mirror: &TopicMirror| mirror.is_read_only() && mirror.source_topic.starts_with(DOWN_PREFIX);
        let is_meant = topic.map_or(!is_state(name), |topic| topic.mirror.as_ref().is_some_and(came_down));
        match (operation, self.api_key) {
            (Describe | Read, _) | (Write, PRODUCE) if name == STATE_TOPIC => true,
            (Describe | DescribeConfigs, _) | (_, AlterMirrorsRequest::KEY | ContinueCopyRequest::KEY) => is_meant,
            _ => false,
        }
    }

    /// Allows producing, and the steps of a failback.
    fn core_may_change(&self, operation: Operation, topic: &str, mirror: Option<&TopicMirror>) -> bool {
        match (operation, self.api_key) {
            _ if is_reserved(topic) && topic != STATE_TOPIC => false,
            (Write, PRODUCE | MirrorAppendRequest::KEY) | (Create, METADATA | CREATE_TOPICS) => true,
            (_, AlterMirrorsRequest::KEY | ContinueCopyRequest::KEY) => true,
            (Alter, CREATE_PARTITIONS) | (AlterConfigs, ALTER_SETTINGS) | (Delete, DELETE_RECORDS) => {
                mirror.is_some_and(TopicMirror::is_read_only)
            }
            _ => false,
        }
    }

    /// Refuses an edge the steps that are an operator's, and removes the settings that it may not choose from a claim.
    pub(super) fn confine_mirror_change(&self, change: &mut MirrorChange) -> Result<(), ResponseError> {
        if self.connection.principal.link_role() == Some(LinkRole::CoreMirror) {
            let resumes =
                matches!(change.step, MirrorStep::Claim(_) | MirrorStep::Stop { .. } | MirrorStep::Recreate(_));
            return if resumes { Ok(()) } else { Err(ResponseError::TopicAuthorizationFailed) };
        } else if !self.is_of_edge() {
            return Ok(());
        }
        let image = self.broker.controller.image();
        let mirror = image.topic(&change.topic).and_then(|topic| topic.mirror.as_ref());
        let is_allowed = match &mut change.step {
            MirrorStep::Claim(claim) => {
                claim.configs.retain(|(key, _)| follows_edge(key) || INITIAL_SETTINGS.contains(&key.as_str()));
                !claim.source_topic.is_empty()
            }
            MirrorStep::Stop { .. } => true,
            MirrorStep::Reverse(source) => source.source_topic_id.is_nil() && mirror.is_none_or(is_being_taken),
            MirrorStep::Reversed { .. } => mirror.is_some_and(is_being_taken),
            MirrorStep::Promote | MirrorStep::Promoted { .. } => mirror.is_some_and(|one| one.source_topic.is_empty()),
            MirrorStep::Recreate(_) => false,
        };
        if is_allowed { Ok(()) } else { Err(ResponseError::TopicAuthorizationFailed) }
    }

    /// Refuses an edge the change of a setting that is the core's own.
    pub(super) fn confine_setting(&self, topic: &str, key: &str) -> Result<(), ResourceError> {
        if self.is_of_edge() && !follows_edge(key) {
            let why = format!("An edge may not change {key}. In the core, `tidemark topic config set {topic}` does.");
            return Err(ResourceError::new(ResponseError::PolicyViolation, why));
        }
        Ok(())
    }
}
