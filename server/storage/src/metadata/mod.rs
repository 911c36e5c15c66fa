//! The cluster's metadata as a value: an image that changes only by applying records. This module does no I/O.
//!
//! `controller` proposes records, `node` stores them, and `api` translates them to Kafka's messages.

mod acl;
mod acl_index;
mod broker;
pub mod broker_config;
mod client_quota;
mod config_owner;
mod continuation;
mod damaged_slice;
mod defaults;
mod feature;
mod format;
mod image;
mod losses;
mod name;
mod namespace;
mod queue_topics;
mod record;
mod release;
mod remote;
mod repair;
mod restore;
mod route;
mod security;
mod shared_map;
mod table;
mod tenants;
mod topic;
pub mod topic_config;
mod topic_mirror;
mod undo;

pub use acl::{
    Acl, AclFilter, CLUSTER_NAME, Operation, PatternFilter, PatternType, Permission, ResourceType, WILDCARD,
};
pub use acl_index::{AclIndex, AclsByPrincipal};
pub use broker::{Broker, CONTROLLER_ONLY, DEFAULT_LISTENER, Endpoint, ListenerEndpoint};
pub use client_quota::{EntityType, QuotaEntity, QuotaValue};
pub use config_owner::ConfigOwner;
pub use damaged_slice::{DamagedSlice, DamagedSlices};
pub use defaults::{DefaultsRecord, read_file, write_file};
pub use feature::{
    FEATURES, Feature, GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION, TIDEMARK_VERSION,
    TRANSACTION_VERSION, first_release,
};
pub use format::Format;
pub use image::{Image, TopicChange};
pub use losses::Losses;
pub use name::{NameError, check_topic_name, metric_name};
pub use namespace::{Namespace, RESERVED_NAMESPACES};
pub use queue_topics::{QueueHold, StoredQueues};
pub use record::{MetadataRecord, RecordError};
pub use release::Release;
pub use remote::{Generations, Remote, RemoteRecord};
pub use repair::Repair;
pub use restore::Restore;
pub use route::{ROUTE_STATE_PREFIX, Route, RouteTopic};
pub use security::{SecurityRecord, Users};
#[doc(hidden)]
pub use table::Table;
#[doc(hidden)]
pub use tenants::{Tenant, TenantRecord, Tenants};
pub use tidemark_record::fields::{FieldReader, FieldWriter};
pub use topic::{NO_BROKER, PartitionInfo, Replica, Topic, first_replicas};
pub use topic_config::TopicSettings;
pub use topic_mirror::{MirrorState, TopicMirror};
pub use undo::{Retention, Shortening, TopicUndo, UndoRecord};
