//! What `cluster status` says about files, bridges, sites, full tables and rules.

use tidemark_client::wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
};
use tidemark_server_gateway::{Actor, Permission};

use super::Parts;
use crate::services::Services;

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Parts {
    fn problems(&self) -> Vec<BrokerProblem> {
        let all = self.file_logins.problems().chain(self.bridges.problems()).chain(self.sites.problems());
        let full = [self.broker.retained.describe_fullness(), self.broker.sessions.describe_fullness()];
        all.chain(full.into_iter().flatten())
            .chain(open_user_levels(&self.broker.services))
            .map(|message| BrokerProblem::new(kind::MQTT, message))
            .collect()
    }

    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}

/// Finds the rules whose `{user}` confines somebody only over MQTT. A single user who only reads is an analyst.
fn open_user_levels(services: &Services) -> Vec<String> {
    let local = &services.cluster.broker;
    let operations = |actor: &Actor, topic: &str| match [
        Permission::Alter(topic),
        Permission::Read(topic),
        Permission::Write(topic),
    ]
    .map(|one| local.may(actor, one))
    {
        [false, true, true] => Some("read,write"),
        [false, false, true] => Some("write"),
        [false, true, false] if actor.user() == "*" => Some("read"),
        _ => None,
    };
    let problem = |(pattern, filter): (String, String)| {
        // An ACL on a prefix also covers the pattern itself.
        let mut topics =
            [pattern.clone()].into_iter().chain(services.topics(&pattern).into_iter().map(|(topic, _)| topic));
        let ((operations, actor), topic) = topics.find_map(|topic| {
            Some((local.actors_on(&topic).into_iter().find_map(|one| Some((operations(&one, &topic)?, one)))?, topic))
        })?;
        let level = pattern.split_once('*').and_then(|(before, after)| topic.strip_prefix(before)?.strip_suffix(after));
        let filter = filter.replace('*', if topic == pattern { "+" } else { level.unwrap_or("LEVEL") });
        let host = if actor.address.is_unspecified() { String::new() } else { format!(" --host {}", actor.address) };
        Some(format!(
            "{{user}} in --mqtt-map confines users such as {} only over MQTT, and an ACL that covers {topic} opens the messages of \
             others over HTTP and Kafka; add one like `tidemark acl allow '{}' {operations} --mqtt '{filter}'{host}`, and take the former ACL \
             away with `tidemark acl delete`; or add Alter if the user may have them all",
            actor.principal,
            actor.user()
        ))
    };
    services.rules().with_users().filter_map(problem).collect()
}
