//! Copies the responses of the devices at edges into their tenants' topics in the core, where Hono's applications read
//! them. The leader of the registry does this, and a stamp on each record keeps its successor from repeating one.

use std::{collections::BTreeMap, fmt::Display};

use tidemark_client::{ProducerRecord, Record};
use tidemark_server_gateway::{TopicView, feed::TopicJob};

use super::{Router, header};
use crate::config::RESPONSE;

/// The copy of an edge's topic of responses.
#[derive(PartialEq, Eq)]
pub(crate) struct Source {
    edge: String,
    target: String,
}

impl TopicJob for Router {
    type Source = Source;
    const NOUN: &str = "responses";
    const PREFIX: &str = "r";

    fn sources(&self) -> BTreeMap<String, (TopicView, Source)> {
        let broker = &self.cluster.broker;
        let tenants = self.registry.tenants();
        let places =
            tenants.iter().flat_map(|tenant| tenant.edges().into_iter().map(move |edge| (tenant, edge.to_owned())));
        let sources = places.filter_map(|(tenant, edge)| {
            let target = self.config.topics.name(RESPONSE, &tenant.id);
            let topic = broker.copy_from_edge(&edge, &target);
            let view = broker.topic(&target).and(broker.topic(&topic))?;
            Some((topic, (view, Source { edge, target })))
        });
        sources.collect()
    }

    async fn handle(&self, source: &Source, key: &str, records: Vec<Record>) -> Result<(), impl Display> {
        let mut copies = Vec::new();
        for record in records {
            // An edge answers only for the tenants that the core has given to it.
            let tenant = header(&record, "tenant_id").and_then(|id| self.registry.tenant(id));
            if tenant.is_some_and(|tenant| tenant.edges().contains(&&*source.edge)) {
                let copy = ProducerRecord {
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                    ..ProducerRecord::default()
                };
                copies.push((format!("{key}/{}/{}", record.offset, record.timestamp_ms), copy));
            }
        }
        self.append_once(&source.target, &[], copies).await
    }
}
