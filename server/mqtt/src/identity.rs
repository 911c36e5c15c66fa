//! A client that has logged in, and what the rules and the ACLs let it do.

use std::{fmt, sync::Arc};

use tidemark_devices::Tenant;
use tidemark_server_gateway::{ANONYMOUS, Access, Actor, Permission, StateTable, TopicView};

use crate::{
    former_rules::RuleChange,
    message::Sender,
    refusal::{Reason, Result},
    rules::{self, Rules, Target},
    services::Services,
};

pub(crate) struct Identity {
    pub services: Arc<Services>,
    access: Access,
    pub sender: Sender,
    /// The replaced rules in whose topics the session may have messages.
    pub former: Box<[Arc<RuleChange>]>,
    /// Take the place of the broker's rules for a registered device.
    pub own_rules: Option<Rules>,
    /// No connection outlasts a change of these.
    broker_rules: Arc<Rules>,
}

impl std::ops::Deref for Identity {
    type Target = Access;

    fn deref(&self) -> &Access {
        &self.access
    }
}

/// The principal of a registered device is this, its tenant's scope, and its id.
pub(crate) const DEVICE: &str = "Device:";
/// One tenant may fill this part of the space for sessions and for retained messages.
const TENANT_SHARE: usize = 8;

/// Returns the part of a device's principal that its tenant's other devices also have, and nothing for a user.
pub(crate) fn scope_of(principal: &str) -> &str {
    principal.rfind('/').filter(|_| principal.starts_with(DEVICE)).map_or("", |slash| &principal[..=slash])
}

impl Services {
    /// Returns the topics that a pattern of [`Target::topic`] stands for now.
    pub fn topics(&self, pattern: &str) -> Vec<(String, TopicView)> {
        let mut topics = match pattern.split_once('*') {
            Some((prefix, _)) => self.cluster.broker.topics_under(prefix),
            None => Vec::from_iter(self.cluster.broker.topic(pattern).map(|view| (pattern.to_owned(), view))),
        };
        topics.retain(|(name, _)| rules::includes(pattern, name));
        topics
    }
}

impl Identity {
    pub fn new(services: Arc<Services>, actor: &Actor, client_id: String) -> Self {
        let user = if *actor.principal == *ANONYMOUS { "" } else { actor.user() };
        let tenant = actor.principal.strip_prefix(DEVICE).and_then(|rest| rest.split('/').next());
        let user = if tenant.is_some() { user.rsplit('/').next().unwrap_or_default() } else { user };
        let sender = Sender { client_id: client_id.clone().into(), user: user.to_owned().into() };
        let mut access = Access::new(services.cluster.clone(), actor.clone(), client_id);
        if let Some(id) = tenant {
            let payer = Actor { principal: Tenant::principal(id).into(), address: actor.address };
            access = access.confined_to(Tenant::mqtt_topic(id), payer);
        }
        let own_rules = access.confinement().map(|topic| Rules::all_to(topic.to_owned()));
        Self { broker_rules: services.rules(), services, access, sender, former: Box::default(), own_rules }
    }

    pub fn scope(&self) -> &str {
        scope_of(&self.actor.principal)
    }

    pub fn rules(&self) -> &Rules {
        self.own_rules.as_ref().unwrap_or(&self.broker_rules)
    }

    /// Returns the changes of this client's rules, oldest first.
    pub fn rule_changes(&self) -> Vec<Arc<RuleChange>> {
        if self.own_rules.is_some() { Vec::new() } else { self.services.former_rules.all() }
    }

    /// Returns where the messages for a filter are under the current rules and under these former ones.
    pub fn targets(&self, filter: &str, former: &[Arc<RuleChange>]) -> Vec<Target> {
        former
            .iter()
            .map(|change| &change.rules)
            .chain([self.rules()])
            .flat_map(|rules| rules.targets(filter))
            .collect()
    }

    /// Whether a table has room for `more` bytes of this client. `prefix` and the scope begin the keys of its tenant.
    pub fn has_space(&self, table: &StateTable, prefix: &str, bytes_max: usize, more: usize) -> bool {
        let has_share =
            || table.is_below(&[prefix, self.scope()].concat(), (bytes_max / TENANT_SHARE).saturating_sub(more));
        table.is_below("", bytes_max.saturating_sub(more)) && (self.own_rules.is_none() || has_share())
    }

    /// Whether a message is in this client's world at all. This is quicker than a check of the ACLs.
    pub fn can_reach(&self, target: &Target) -> bool {
        self.confinement().map_or(!target.is_confined, |own| own == target.topic)
    }

    /// Whether a level that a rule calls `{user}` is open to this client.
    pub fn may_enter(&self, topic: &str, owner: Option<&str>) -> bool {
        let is_own = |owner| (owner == self.actor.user() && owner != "+") || self.may(Permission::Alter(topic));
        self.own_rules.is_some() || owner.is_none_or(is_own)
    }

    fn may_read(&self, topic: &str, owner: Option<&str>) -> bool {
        self.may(Permission::Read(topic)) && self.may_enter(topic, owner)
    }

    /// Whether the rules let this client have a message. The ACLs apply when its payload is opened.
    pub fn may_receive(&self, target: &Target) -> bool {
        self.can_reach(target) && self.may_enter(&target.topic, target.owner.as_deref())
    }

    /// Returns where a message of this client belongs.
    pub fn target(&self, name: &str) -> Result<Target> {
        let target = self.rules().target(name)?;
        Reason::NotAuthorized
            .unless(self.may_enter(&target.topic, target.owner.as_deref()), "the topic belongs to another user")?;
        Ok(target)
    }

    /// Refuses a filter that can match nothing which this client may read. A member of a shared subscription takes
    /// messages away from the others, so it must be allowed to read those of every user that the filter includes.
    pub fn authorize_filter(&self, filter: &str, is_shared: bool) -> Result {
        let targets = self.rules().targets(filter);
        let is_readable = |Target { topic, owner, .. }: &Target| {
            let owner = owner.as_deref().filter(|owner| is_shared || *owner != "+");
            // An ACL on a prefix also covers the pattern itself, which stands for the topics that do not exist yet.
            self.may_read(topic, owner)
                || self.services.topics(topic).iter().any(|(name, _)| self.may_read(name, owner))
        };
        match targets.first() {
            _ if targets.iter().any(is_readable) => Ok(()),
            None => Err(Reason::NotAuthorized.because("a rule of the broker denies this filter")),
            Some(Target { topic, .. }) => Err(match self.authorize(Permission::Read(topic)) {
                true => Reason::NotAuthorized.because("the filter names the topics of another user"),
                false => Reason::NotAuthorized
                    .with(format!("{} needs Read on the Kafka topic {topic}", self.actor.principal)),
            }),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MQTT client {:?} ({} at {})", self.client_id, self.actor.principal, self.actor.address)
    }
}
