//! Dead letters copy records from one topic into another, also without a worker. They are therefore written with the
//! permissions of whoever has chosen them last, as the records of a route are.

use tidemark_wire::queue::DEAD_LETTER_TOPIC;

use crate::{
    api::{BrokerServices, RequestContext, resource::ResourceError},
    auth::Principal,
    controller::Resource,
    metadata::{ConfigOwner, Operation, ResourceType},
};

/// The group setting that has the owner's address and principal.
pub(in crate::api) const OWNER: &str = "tidemark.share.dead.letters.owner";
/// Whoever changes one of these settings becomes the owner.
const DECIDING: [&str; 4] =
    [DEAD_LETTER_TOPIC, "errors.deadletterqueue.copy.record.enable", "tidemark.share.record.age.max.ms", OWNER];

/// Checks a change of settings, and returns the new value of [`OWNER`] if the change needs one.
pub(in crate::api) fn after_change(
    context: &RequestContext,
    resource: &Resource,
    changes: &[(&str, Option<&str>)],
) -> Result<Option<String>, ResourceError> {
    if !matches!(resource, Resource::Owner(ConfigOwner::Group(_)))
        || !changes.iter().any(|(key, _)| DECIDING.contains(key))
    {
        return Ok(None);
    }
    let topics =
        changes.iter().filter(|(key, _)| *key == DEAD_LETTER_TOPIC).filter_map(|(_, name)| name.map(str::trim));
    for topic in topics.filter(|name| !name.is_empty()) {
        let why = format!("Sending dead letters to topic {topic} needs the permission to write to it.");
        context.authorize_topic(Operation::Write, topic).map_err(|denial| ResourceError::new(denial, why))?;
    }
    Ok(Some(format!("{} {}", context.connection.peer, context.connection.principal.as_str())))
}

/// Checks that the owner may copy records from one topic into another.
pub(super) fn authorize(broker: &BrokerServices, group_id: &str, source: &str, target: &str) -> Result<(), String> {
    let (Some(authorizer), image) = (&broker.config.authorizer, broker.controller.image()) else { return Ok(()) };
    let owner = image
        .owner_configs()
        .get(&ConfigOwner::Group(group_id.to_owned()))
        .and_then(|own| own.get(OWNER)?.split_once(' '));
    let (address, name) = owner.unwrap_or_default();
    let is_allowed = address.parse().ok().zip(Principal::parse(name)).is_some_and(|(address, principal)| {
        let permissions = authorizer.permissions_in(&image, &principal, address);
        permissions.allows(Operation::Read, ResourceType::Topic, source)
            && permissions.allows(Operation::Write, ResourceType::Topic, target)
    });
    is_allowed.then_some(()).ok_or_else(|| {
        format!("{name} has chosen them, and lacks Read on topic {source} or Write on topic {target}; allow that, or run `tidemark queue set GROUP --dead-letters {target}` as another user")
    })
}
