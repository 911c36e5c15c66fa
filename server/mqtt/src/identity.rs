//! A client that has logged in, and what the rules and the ACLs let it do.

use std::{fmt, sync::Arc};

use tidemark_client::Traffic;
use tidemark_devices::Tenant;
use tidemark_server_gateway::{ANONYMOUS, Actor, Permission, StateTable, TopicView};
use tokio::time::Instant;

use crate::{
    former_rules::RuleChange,
    message::Sender,
    refusal::{Reason, Result},
    rules::{self, Rules, Target},
    services::Services,
};

pub(crate) struct Identity {
    pub services: Arc<Services>,
    pub actor: Actor,
    pub client_id: String,
    pub sender: Sender,
    /// The replaced rules in whose topics the session may have messages.
    pub former: Box<[Arc<RuleChange>]>,
    confinement: Option<Box<Confinement>>,
}

/// Takes the place of the rules and the ACLs for a registered device.
struct Confinement {
    topic: String,
    rules: Rules,
    /// Whose quota applies.
    payer: Actor,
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
    pub fn new(services: Arc<Services>, actor: Actor, client_id: String) -> Self {
        let user = if *actor.principal == *ANONYMOUS { "" } else { actor.user() };
        let tenant = actor.principal.strip_prefix(DEVICE).and_then(|rest| rest.split('/').next());
        let user = if tenant.is_some() { user.rsplit('/').next().unwrap_or_default() } else { user };
        let confine = |id| {
            let (topic, payer) =
                (Tenant::mqtt_topic(id), Actor { principal: Tenant::principal(id).into(), address: actor.address });
            Box::new(Confinement { rules: Rules::all_to(topic.clone()), topic, payer })
        };
        Self {
            confinement: tenant.map(confine),
            former: Box::default(),
            sender: Sender { client_id: client_id.clone().into(), user: user.to_owned().into() },
            services,
            actor,
            client_id,
        }
    }

    pub fn scope(&self) -> &str {
        scope_of(&self.actor.principal)
    }

    pub fn rules(&self) -> &Rules {
        self.confinement.as_ref().map_or(&self.services.config.rules, |own| &own.rules)
    }

    /// Returns the changes of this client's rules, oldest first.
    pub fn rule_changes(&self) -> Vec<Arc<RuleChange>> {
        if self.confinement.is_some() { Vec::new() } else { self.services.former_rules.all() }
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
        table.is_below("", bytes_max.saturating_sub(more)) && (self.confinement.is_none() || has_share())
    }

    /// Whether a message is in this client's world at all. This is quicker than a check of the ACLs.
    pub fn can_reach(&self, target: &Target) -> bool {
        self.confinement.as_ref().map_or(!target.is_confined, |own| own.topic == target.topic)
    }

    /// Whether a level that a rule calls `{user}` is open to this client.
    fn may_enter(&self, topic: &str, owner: Option<&str>) -> bool {
        owner.is_none_or(|owner| {
            (owner == self.actor.user() && owner != "+")
                || self.services.cluster.broker.may(&self.actor, Permission::Alter(topic))
        })
    }

    pub fn may_read(&self, topic: &str, owner: Option<&str>) -> bool {
        match &self.confinement {
            Some(own) => own.topic == topic,
            None => {
                self.services.cluster.broker.may(&self.actor, Permission::Read(topic)) && self.may_enter(topic, owner)
            }
        }
    }

    pub fn may_share(&self, filter: &str) -> bool {
        self.confinement.is_some() || self.services.cluster.broker.authorize(&self.actor, Permission::ReadGroup(filter))
    }

    pub fn may_receive(&self, target: &Target) -> bool {
        self.can_reach(target) && self.may_read(&target.topic, target.owner.as_deref())
    }

    /// Returns where a message of this client belongs.
    pub fn authorize_publish(&self, name: &str) -> Result<Target> {
        let target = self.rules().target(name)?;
        if self.confinement.is_none()
            && !self.services.cluster.broker.authorize(&self.actor, Permission::Write(&target.topic))
        {
            return Err(Reason::NotAuthorized
                .with(format!("{} needs Write on the Kafka topic {}", self.actor.principal, target.topic)));
        }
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
            Some(Target { topic, .. }) => {
                Err(match self.services.cluster.broker.authorize(&self.actor, Permission::Read(topic)) {
                    true => Reason::NotAuthorized.because("the filter names the topics of another user"),
                    false => Reason::NotAuthorized
                        .with(format!("{} needs Read on the Kafka topic {topic}", self.actor.principal)),
                })
            }
        }
    }

    /// Charges bytes to the client's quota, and returns the end of the pause if it must make one.
    pub fn charge(&self, traffic: Traffic, bytes: usize) -> Option<Instant> {
        let payer = self.confinement.as_ref().map_or(&self.actor, |own| &own.payer);
        let pause = self.services.cluster.broker.charge(payer, &self.client_id, traffic, bytes);
        (!pause.is_zero()).then(|| Instant::now() + pause)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MQTT client {:?} ({} at {})", self.client_id, self.actor.principal, self.actor.address)
    }
}
