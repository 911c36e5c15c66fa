//! Checks that an edge or a tenant has not used up its disk quota on this broker. One request can pass the quota.

use std::sync::Arc;

use tidemark_wire::{copy_history::prefix_of_state_topic, tenancy::Kind};

use super::context::RequestContext;
use crate::metadata::{Image, Namespace, Topic};

/// The state topic has a quota of its own, so that an edge can still report that the other one is used up.
const STATE_BYTES_MAX: u64 = 256 << 20;

impl RequestContext {
    /// The copy of a tenant's telemetry counts against both the tenant and its edge.
    pub(super) fn check_disk_quota(&self, image: &Image, topic: &Topic) -> Result<(), String> {
        let namespace = image.namespace_of(&topic.name);
        if let Some((prefix, own)) = namespace.filter(|(_, own)| !own.is_of_tenant && self.is_of_edge()) {
            self.check_edge(image, topic, prefix, own)?;
        }
        let by_devices = || {
            let owner = image.tenants().owner_of_topic(&topic.name).filter(|owner| owner.tenancy.sets_retention)?;
            Some(format!("{}.", owner.name))
        };
        let prefix = namespace.filter(|(_, own)| own.is_of_tenant).map(|(prefix, _)| prefix.to_owned());
        prefix.or_else(by_devices).map_or(Ok(()), |prefix| self.check_tenant(image, &prefix))
    }

    fn check_edge(&self, image: &Image, topic: &Topic, prefix: &str, own: Namespace) -> Result<(), String> {
        let is_state = |topic: &Topic| prefix_of_state_topic(&topic.name).is_some();
        let used = self.bytes_of(image.topics_under(prefix).filter(|other| is_state(other) == is_state(topic)));
        match is_state(topic) {
            true if used >= STATE_BYTES_MAX => Err(format!(
                "topic {} has reached {STATE_BYTES_MAX} bytes, and takes more once it is compacted",
                topic.name
            )),
            true => Ok(()),
            false => check(prefix, own, used),
        }
    }

    fn check_tenant(&self, image: &Image, prefix: &str) -> Result<(), String> {
        let name = prefix.trim_end_matches('.');
        let Some(own) = image.namespace(name) else { return Ok(()) };
        let parts =
            image.tenants().get(name).filter(|one| one.tenancy.sets_retention).into_iter().flat_map(|one| &one.parts);
        let of_devices =
            parts.filter(|part| part.kind == Kind::Topic && !part.is_prefix).filter_map(|part| image.topic(&part.name));
        check(prefix, own, self.bytes_of(image.topics_of_namespace(prefix).chain(of_devices)))
    }

    fn bytes_of<'a>(&self, topics: impl Iterator<Item = &'a Arc<Topic>>) -> u64 {
        let partitions = topics.flat_map(|topic| (0..topic.partitions.len() as i32).map(|index| (topic.id, index)));
        partitions
            .filter_map(|(id, index)| self.broker.partitions.get(id, index))
            .map(|replica| replica.size_bytes())
            .sum()
    }
}

fn check(prefix: &str, namespace: Namespace, used: u64) -> Result<(), String> {
    if used < namespace.bytes_max as u64 {
        return Ok(());
    }
    Err(format!(
        "{owner} {name} has used up its disk quota of {} bytes{}; `tidemark {owner} set {name} --disk SIZE` raises it",
        namespace.bytes_max,
        if namespace.is_of_tenant { "" } else { " in the core" },
        owner = namespace.owner(),
        name = prefix.trim_end_matches('.')
    ))
}
