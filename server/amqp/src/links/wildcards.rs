//! Finds the topics of an address with wildcards. A durable subscription gets new ones even while its receiver is away, so
//! that it holds their messages.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::{
    admin::OffsetSpec,
    wire::{
        own_topics::{SUBSCRIPTIONS, is_state},
        queue_admin::ADDRESS_NAME,
    },
};
use tidemark_jobs::Next;
use tidemark_server_gateway::{Access, Permission};
use uuid::Uuid;

use super::{Services, stored_queues::QueueUse, subscriptions::WithWildcards};
use crate::{
    address::{Address, Naming, Stored, matches},
    fault::{Fault, Result},
};

const PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Extended {
    /// Every subscription that should have one of these topics has it.
    topics: BTreeSet<Uuid>,
    /// The groups that the last step has written to. Their subscriptions may have ended at that moment.
    groups: BTreeSet<String>,
}

impl Services {
    pub(super) fn is_match(&self, address: &Stored, topic: &str) -> bool {
        match &address.naming {
            _ if is_state(topic) => false,
            Naming::Mqtt { name, .. } => self.options.mqtt.as_ref().is_some_and(|places| places.may_have(topic, name)),
            _ if self.options.routes_as_artemis && self.is_stored_as_topic(topic) == Some(false) => false,
            _ => {
                let name = self.cluster.broker.topic_setting(topic, ADDRESS_NAME);
                matches(&address.name, name.as_deref().unwrap_or(topic))
            }
        }
    }

    /// This never returns.
    pub(super) async fn extend_subscriptions(self: &Arc<Self>) {
        self.cluster.until_exists(SUBSCRIPTIONS.name).await;
        let job =
            self.cluster.job("amqp-wildcards", "subscriptions with wildcards do not hold the messages of new topics");
        let job = job.woken_by(self.cluster.broker.changes()).pausing(PAUSE);
        job.run_with(Extended::default, |extended, _| self.clone().extend_all(extended).boxed()).await;
    }

    async fn extend_all(self: Arc<Self>, extended: &mut Extended) -> Result<Next> {
        let topics = self.cluster.broker.topics_under("");
        let new = Vec::from_iter(
            topics.iter().filter(|(_, view)| !extended.topics.contains(&view.id)).map(|(topic, _)| &**topic),
        );
        if new.is_empty() && extended.groups.is_empty() {
            return Ok(Next::Woken);
        }
        let all = self.subscriptions_with_wildcards().await?;
        for ended in extended.groups.iter().filter(|group| all.iter().all(|one| one.row.group != **group)) {
            self.delete_queue(ended).await?;
        }
        extended.groups.clear();
        let (mut result, mut is_complete) = (Ok(Next::Now), true);
        for subscription in all {
            let used = self.missing_topics(&subscription, &new);
            if used.topics.is_empty() {
                continue;
            }
            is_complete = false;
            // Only its receiver knows where a new subscription begins.
            if !self.router.may_be_held(&subscription.key) {
                let group = subscription.row.group;
                let named = |fault: Fault| Fault { text: format!("the queue {group:?}: {}", fault.text), ..fault };
                result = self.store_queue(used).await.map_err(named).and(result);
                extended.groups.insert(group);
            }
        }
        if is_complete {
            extended.topics = topics.iter().map(|(_, view)| view.id).collect();
        }
        result
    }

    fn missing_topics(&self, WithWildcards { row, creator, .. }: &WithWildcards, topics: &[&str]) -> QueueUse {
        // Any other rule has already changed the stored name.
        let address = match Address::parse(&row.topic, &self.config.rules) {
            Ok(Address::Stored(of_mqtt @ Stored { naming: Naming::Mqtt { .. }, .. })) => of_mqtt,
            _ => Stored { name: row.topic.clone(), naming: Naming::Pattern, ..Stored::default() },
        };
        let access = Access::new(self.cluster.clone(), creator.clone(), String::new());
        let is_missing = |topic: &str| {
            self.is_match(&address, topic)
                && !self.is_stored(&row.group, topic, false)
                && access.may(Permission::Read(topic))
                && access.may(Permission::ReadGroup(&row.group))
        };
        let missing = topics.iter().filter(|topic| is_missing(topic));
        QueueUse {
            group: row.group.clone(),
            topics: missing.map(|topic| (topic.to_string(), Some(OffsetSpec::Earliest))).collect(),
            address: address.name.clone(),
            is_own: true,
            is_sender: false,
        }
    }
}
