//! A client that has logged in, and what the rules and the ACLs let it do.

use std::{
    fmt,
    net::Ipv4Addr,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use tidemark_devices::Tenant;
use tidemark_server_gateway::{ANONYMOUS, Access, Actor, Guarded, Permission, StateTable, TopicView, Withheld};

use crate::{
    former_rules::RuleChange,
    message::{Message, Sender},
    permission::{FilterAcl, Names, Wish},
    policy::Policy,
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
    /// It replaces Tidemark's ACLs.
    pub policy: Option<Arc<Policy>>,
    /// The ACLs of a device whose tenant has any.
    pub tenant_acls: Option<Box<[FilterAcl]>>,
}

impl std::ops::Deref for Identity {
    type Target = Access;

    fn deref(&self) -> &Access {
        &self.access
    }
}

/// The principal of a registered device is this, its tenant's scope, and its id.
pub(crate) const DEVICE: &str = "Device:";
/// Begins the principal of a user of a `mosquitto.conf`, who has nothing in common with one of Tidemark's.
pub(crate) const OF_FILE: &str = "Mosquitto:";
/// The principal of the sessions of this broker's bridges.
pub(crate) const BRIDGE: &str = "Bridge:";
/// One tenant may fill this part of the space for sessions and for retained messages.
const TENANT_SHARE: usize = 8;

/// Returns the part of a device's principal that its tenant's other devices also have, and nothing for a user.
pub(crate) fn scope_of(principal: &str) -> &str {
    principal.rfind('/').filter(|_| principal.starts_with(DEVICE)).map_or("", |slash| &principal[..=slash])
}

pub(crate) fn tenant_of(principal: &str) -> Option<&str> {
    principal.strip_prefix(DEVICE)?.split('/').next()
}

pub(crate) fn bridge_actor() -> Actor {
    Actor { principal: BRIDGE.into(), address: Ipv4Addr::LOCALHOST.into() }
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
        let tenant = tenant_of(&actor.principal);
        let user = if tenant.is_some() { user.rsplit('/').next().unwrap_or_default() } else { user };
        let sender = Sender { client_id: client_id.clone().into(), user: user.to_owned().into() };
        let mut access = Access::new(services.cluster.clone(), actor.clone(), client_id);
        if let Some(id) = tenant {
            let payer = Actor { principal: Tenant::principal(id).into(), address: actor.address };
            access = access.confined_to(Tenant::mqtt_topic(id), payer);
        }
        let own_rules = access.confinement().map(|topic| Rules::all_to(topic.to_owned()));
        Self {
            broker_rules: services.rules(),
            services,
            access,
            sender,
            former: Box::default(),
            own_rules,
            policy: None,
            tenant_acls: None,
        }
    }

    /// Returns the broker itself as a publisher.
    pub fn of_broker(services: Arc<Services>, client_id: &str, policy: Policy) -> Self {
        Self { policy: Some(Arc::new(policy)), ..Self::new(services, &bridge_actor(), client_id.to_owned()) }
    }

    /// Returns the client's policy, or one that limits nothing.
    pub fn limits(&self) -> &Policy {
        static NONE: LazyLock<Policy> = LazyLock::new(Policy::default);
        self.policy.as_deref().unwrap_or(&NONE)
    }

    /// Decides by the permissions on filters. Returns `None` if those on the topic decide.
    pub fn by_filters(&self, wish: Wish<'_>, topic: &str) -> Option<bool> {
        let names =
            || Names { user: str::from_utf8(&self.sender.user).unwrap_or_default(), client_id: &self.client_id };
        if let Some(policy) = &self.policy {
            return Some(policy.acls.as_ref().is_none_or(|file| file.get().allows(names(), wish)));
        } else if self.own_rules.is_some() {
            // A tenant's ACLs can only narrow the right to its topic.
            let decided =
                wish.decide(self.tenant_acls.as_ref()?, |filter, allows| names().fill_strictly(filter, allows));
            return (decided != Some(true)).then_some(false);
        }
        let permission =
            if matches!(wish, Wish::Write(_)) { Permission::Write(topic) } else { Permission::Read(topic) };
        self.services.cluster.broker.by_filters(&self.actor, permission, &|filter, allows| {
            names().fill_strictly(filter, allows).is_some_and(|filter| wish.is_decided_by(&filter, allows))
        })
    }

    /// Returns the payload of a message that is sent to the client now.
    pub fn open_message<'a>(
        &self,
        message: &Message,
        target: &Target,
        payload: &'a Guarded,
    ) -> std::result::Result<&'a Bytes, Withheld> {
        match self.by_filters(Wish::Read(&message.content.name), &target.topic) {
            Some(true) => self.open_granted(payload, message.wire_size()),
            None if self.may_enter(&target.topic, target.owner.as_deref()) => self.open(payload, message.wire_size()),
            _ => Err(Withheld::Denied),
        }
    }

    /// Whether the client may be a member of a shared subscription's group.
    pub fn may_join(&self, group: &str) -> bool {
        self.policy.is_some() || self.authorize(Permission::ReadGroup(group))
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
    fn may_enter(&self, topic: &str, owner: Option<&str>) -> bool {
        let is_own = |owner| (owner == self.actor.user() && owner != "+") || self.may(Permission::Alter(topic));
        self.own_rules.is_some() || owner.is_none_or(is_own)
    }

    pub fn may_read(&self, wish: Wish<'_>, topic: &str, owner: Option<&str>) -> bool {
        self.by_filters(wish, topic)
            .unwrap_or_else(|| self.may(Permission::Read(topic)) && self.may_enter(topic, owner))
    }

    /// Returns where a message of this client belongs, and whether a filter allows it without Write on that topic.
    pub fn target(&self, name: &str) -> Result<(Target, bool)> {
        let target = self.rules().target(name)?;
        let decided = self.by_filters(Wish::Write(name), &target.topic);
        Reason::NotAuthorized
            .unless(decided != Some(false), "the ACLs do not let the client publish to this MQTT topic")?;
        let may_enter = decided.is_some() || self.may_enter(&target.topic, target.owner.as_deref());
        Reason::NotAuthorized.unless(may_enter, "the topic belongs to another user")?;
        Ok((target, decided.is_some()))
    }

    /// Refuses a filter that can match nothing which this client may read. A member of a shared subscription takes
    /// messages away from the others, so it must be allowed to read those of every user that the filter includes.
    pub fn authorize_filter(&self, filter: &str, is_shared: bool) -> Result {
        // Mosquitto accepts every filter, so that a later change of its ACL file takes effect.
        if self.policy.is_some() && !is_shared {
            return Ok(());
        }
        let (targets, wish) =
            (self.rules().targets(filter), if is_shared { Wish::ReadAll(filter) } else { Wish::ReadSome(filter) });
        let is_readable = |Target { topic, owner, .. }: &Target| {
            let owner = owner.as_deref().filter(|owner| is_shared || *owner != "+");
            // An ACL on a prefix also covers the pattern itself, which stands for the topics that do not exist yet.
            self.may_read(wish, topic, owner)
                || self.services.topics(topic).iter().any(|(name, _)| self.may_read(wish, name, owner))
        };
        match targets.first() {
            _ if targets.iter().any(is_readable) => Ok(()),
            None => Err(Reason::NotAuthorized.because("a rule of the broker denies this filter")),
            Some(Target { topic, .. }) if self.by_filters(wish, topic).is_some() => {
                Err(Reason::NotAuthorized.because(match is_shared {
                    true => "the ACLs must let a member read all topics of a shared subscription",
                    false => "the ACLs do not let the client read these MQTT topics",
                }))
            }
            Some(Target { topic, .. }) => Err(match self.authorize(Permission::Read(topic)) {
                true => Reason::NotAuthorized.because("the filter names the topics of another user"),
                false => Reason::NotAuthorized
                    .with(format!("{} needs Read on the Kafka topic {topic}, or on this filter", self.actor.principal)),
            }),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self.actor.principal == *BRIDGE {
            return write!(f, "the MQTT bridge {}", self.client_id);
        }
        write!(f, "MQTT client {:?} ({} at {})", self.client_id, self.actor.principal, self.actor.address)
    }
}
