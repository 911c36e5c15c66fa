//! What `cluster status` says about files, bridges, sites and rules.

use std::net::Ipv4Addr;

use tidemark_client::wire::{
    broker::{BrokerProblem, kind},
    health::HealthSource,
};
use tidemark_server_gateway::{Actor, Permission};

use super::Parts;
use crate::services::Services;

impl HealthSource for Parts {
    fn problems(&self) -> Vec<BrokerProblem> {
        let all = self.file_logins.problems().chain(self.bridges.problems()).chain(self.sites.problems());
        all.chain(open_user_levels(&self.broker.services))
            .map(|message| BrokerProblem::new(kind::MQTT, message))
            .collect()
    }
}

/// Finds the rules whose `{user}` confines somebody only over MQTT. A single user who only reads is an analyst.
fn open_user_levels(services: &Services) -> Vec<String> {
    let local = &services.cluster.broker;
    let is_confined = |principal: &str, topic: &str| {
        let actor = Actor { principal: principal.into(), address: Ipv4Addr::UNSPECIFIED.into() };
        let may = |permission| local.may(&actor, permission);
        (may(Permission::Write(topic)) || (actor.user() == "*" && may(Permission::Read(topic))))
            && !may(Permission::Alter(topic))
    };
    let problem = |(pattern, filter): (String, String)| {
        let mut topics = services.topics(&pattern).into_iter().map(|(topic, _)| topic).chain([pattern]);
        let (principal, topic) = topics.find_map(|topic| {
            Some((local.principals_on(&topic).into_iter().find(|one| is_confined(one, &topic))?, topic))
        })?;
        let user = principal.split_once(':')?.1;
        Some(format!(
            "{{user}} in --mqtt-map confines {principal} only over MQTT, and its ACL on the topic {topic} opens the messages of \
             others over HTTP and Kafka; run `tidemark acl allow '{user}' read,write --mqtt '{filter}'` and remove that ACL, or add \
             Alter if the user may have them all"
        ))
    };
    services.rules().with_users().filter_map(problem).collect()
}
