//! Gives out namespaces, and applies their limit on partitions. `api::confinement` applies the limit on bytes.

use std::collections::BTreeMap;

use tidemark_wire::{
    copy_history::{STATE_TOPIC, prefix_of_state_topic},
    devices::CORE_REGISTRY_TOPIC,
    edge::{CORE_TOPIC, DOWN_PREFIX, DOWN_TO_ALL_PREFIX, EDGE_TOPIC, is_label},
};

use super::{
    Controller,
    ControllerError::{self, InvalidRequest, PolicyViolation},
    features,
};
use crate::metadata::{Image, MetadataRecord, Namespace, RESERVED_NAMESPACES};

/// The replicas of a topic that the link carries, if the cluster has that many brokers.
const LINKED_REPLICAS: usize = 3;

impl Controller {
    /// Checks that the cluster's level allows the link, and creates the login secret if there is none.
    ///
    /// # Errors
    /// The level is too low, or the change cannot be committed.
    pub async fn prepare_link(&self) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let needed = MetadataRecord::Namespace { name: String::new(), namespace: None };
        features::check_level(&self.image.load(), &[needed])?;
        self.commit(self.missing_login_secret().map(MetadataRecord::Security).as_slice()).await
    }

    /// Creates a namespace, or changes those of its limits that are positive in `wanted`.
    ///
    /// # Errors
    /// The name is invalid or reserved, topics have the prefix of a new namespace and `adopts` is false, or the change
    /// cannot be committed.
    pub async fn claim_namespace(&self, name: &str, wanted: Namespace, adopts: bool) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let (image, prefix) = (self.image.load(), format!("{name}."));
        let current = image.namespace(name);
        let devices = format!("{DOWN_PREFIX}{prefix}{CORE_REGISTRY_TOPIC}");
        if !is_label(name) {
            let rule = "A name has up to 63 small letters, digits and hyphens, such as plant-7.";
            return Err(InvalidRequest(rule.to_owned()));
        } else if RESERVED_NAMESPACES.contains(&name) {
            return Err(InvalidRequest(format!("The name {name} is reserved for Tidemark. Choose another one.")));
        } else if let Some(other) = current.filter(|current| current.is_of_tenant != wanted.is_of_tenant) {
            return Err(PolicyViolation(format!(
                "The prefix {prefix} belongs to the {} {name}. Choose another name.",
                other.owner()
            )));
        } else if let Some(topic) = image.topics_under(&prefix).next().filter(|_| current.is_none() && !adopts) {
            return Err(PolicyViolation(format!(
                "The prefix {prefix} is in use by topic {}. Choose another name, or add --adopt to give these topics to the {}.",
                topic.name,
                wanted.owner()
            )));
        } else if !wanted.is_of_tenant && current.is_none() && !adopts && image.topic(&devices).is_some() {
            return Err(PolicyViolation(format!(
                "An earlier edge named {name} had tenants, whose devices and commands this one would get. Choose another name, or \
                 add --adopt."
            )));
        }
        let mut namespace = Namespace { is_of_tenant: wanted.is_of_tenant, ..current.unwrap_or_default() };
        if wanted.partitions_max > 0 {
            namespace.partitions_max = wanted.partitions_max;
        }
        if wanted.bytes_max > 0 {
            namespace.bytes_max = wanted.bytes_max;
        }
        self.commit(&[MetadataRecord::Namespace { name: name.to_owned(), namespace: Some(namespace) }]).await
    }

    /// Removes a namespace if it exists, and keeps its topics.
    ///
    /// # Errors
    /// The change cannot be committed.
    pub async fn release_namespace(&self, name: &str, is_of_tenant: bool) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let removal = |_| MetadataRecord::Namespace { name: name.to_owned(), namespace: None };
        self.commit(
            self.image.load().namespace(name).filter(|own| own.is_of_tenant == is_of_tenant).map(removal).as_slice(),
        )
        .await
    }

    /// Returns the replication factor of a topic whose creator names none. Nobody chooses one for the topics of the
    /// link, so they survive the loss of a broker unless `default.replication.factor` is set.
    pub(super) fn default_replicas(&self, image: &Image, topic: &str) -> i16 {
        let is_carried = topic.starts_with(DOWN_PREFIX) || topic == STATE_TOPIC || image.namespace_of(topic).is_some();
        let has_link = || [CORE_TOPIC, EDGE_TOPIC].iter().any(|own| image.topic(own).is_some());
        match is_carried && has_link() && !self.config.broker_defaults.fixed.contains_key("default.replication.factor")
        {
            true => image.replicas_max(0).clamp(1, LINKED_REPLICAS) as i16,
            false => self.config.default_replication_factor,
        }
    }
}

/// Checks that the namespace of a topic, if it has one, may have `more` additional partitions.
pub(super) fn check_namespace(image: &Image, topic: &str, more: usize) -> Result<(), ControllerError> {
    let Some((prefix, namespace @ Namespace { partitions_max, .. })) = image.namespace_of(topic) else { return Ok(()) };
    let counts = |name: &str| namespace.is_of_tenant || prefix_of_state_topic(name) != Some(prefix);
    let counted = image.topics_of_namespace(prefix).filter(|topic| counts(&topic.name));
    let total = more + counted.map(|topic| topic.partitions.len()).sum::<usize>();
    if counts(topic) && total > partitions_max as usize {
        let (name, owner) = (prefix.trim_end_matches('.'), namespace.owner());
        let place = if namespace.is_of_tenant { "" } else { " in the core" };
        return Err(PolicyViolation(format!(
            "{owner} {name} would have {total} partitions{place}, and its limit is {partitions_max}; \
             `tidemark {owner} set {name} --partitions N` raises it"
        )));
    }
    Ok(())
}

/// Refuses to delete the keys on which edges depend.
pub(super) fn check_deletion(image: &Image, topic: &str) -> Result<(), ControllerError> {
    if topic == CORE_TOPIC && image.has_namespaces() {
        return Err(PolicyViolation(
            "The topic has the keys of all edges. Run `tidemark edge delete` for each of them first.".into(),
        ));
    }
    Ok(())
}

/// Refuses the settings that do not fit the prefix of a topic. A topic for all edges cannot have a hold, because a hold
/// follows one mirror, and no edge may release what another lacks.
pub(super) fn check_settings(
    image: &Image,
    topic: &str,
    configs: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    let is_volatile = configs.get("tidemark.storage").is_some_and(|kind| kind.trim().eq_ignore_ascii_case("volatile"));
    let rolls_quickly = configs.get("segment.ms").is_some_and(|ms| ms.trim().parse().is_ok_and(|ms: i64| ms < 60_000));
    if (is_volatile || rolls_quickly) && image.namespace_of(topic).is_some_and(|(_, own)| own.is_of_tenant) {
        let why = "A tenant's topic cannot be volatile or have a segment.ms below a minute, because no quota covers memory and files.";
        return Err(PolicyViolation(why.into()));
    }
    let holds = configs.get("tidemark.hold.until.mirrored").is_some_and(|on| on.trim().eq_ignore_ascii_case("true"));
    if holds && topic.starts_with(DOWN_TO_ALL_PREFIX) && image.topic(CORE_TOPIC).is_some() {
        return Err(ControllerError::InvalidConfig(
            "A topic for all edges cannot have a hold. Give it a long retention instead.".into(),
        ));
    }
    Ok(())
}
