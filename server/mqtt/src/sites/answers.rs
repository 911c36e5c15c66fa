//! What an edge tells its core. It reveals nothing about a topic that stays at the site.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value, json};
use tidemark_client::admin::OffsetSpec;
use tidemark_record::{FieldReader, fields::FieldWriter};

use crate::{
    broker::Broker,
    identity::Identity,
    message::Message,
    policy::Policy,
    refusal::{Reason, Result},
};

/// A page must cross a slow link within the time of one request.
pub(super) const PAGE_BYTES: usize = 64 << 10;

/// Names the topics with MQTT messages, each with whether it still has its first record.
pub(crate) async fn describe_site(broker: &Broker) -> Result<Value> {
    let (services, mut topics) = (&broker.services, BTreeMap::new());
    let rules = services.rules();
    for target in rules.targets("#") {
        for (topic, view) in services.topics(&target.topic) {
            let is_of_tenant = !rules.names(&topic) && (topic.starts_with("mqtt.") || topic.starts_with("hono."));
            if services.cluster.broker.goes_to_core(&topic) && !is_of_tenant {
                let asked: Vec<_> = (0..view.partitions).map(|index| (&*topic, index, OffsetSpec::Earliest)).collect();
                let starts = services.cluster.client.admin().list_offsets(&asked).await;
                topics.insert(
                    topic,
                    starts.into_iter().all(|(.., start)| start.is_ok_and(|start| start.offset == Some(0))),
                );
            }
        }
    }
    let accepts = services.options.accepts_from_core;
    Ok(json!({"accepts": accepts, "inherits": accepts, "topics": topics}))
}

/// Returns a topic's next retained messages behind a name, and nothing at the end.
pub(crate) async fn retained_page(broker: &Broker, topic: &str, behind: String) -> Result<Bytes> {
    Reason::NotAuthorized.unless(broker.services.cluster.broker.goes_to_core(topic), "the topic stays at its site")?;
    broker.retained.catch_up().await?;
    let identity = Identity::of_broker(broker.services.clone(), "", Policy::default());
    let (mut cursor, mut page, mut bytes) = (Some(behind), FieldWriter::default(), 0);
    while cursor.is_some() && bytes < PAGE_BYTES {
        if let Some(mut message) = broker.retained.step(&identity, "#", &mut cursor)
            && identity.rules().target(&message.content.name).is_ok_and(|target| target.topic == topic)
        {
            message.content.expiry_s = message.seconds_left(|| broker.services.cluster.now_ms());
            if message.content.expiry_s == Some(0) {
                continue;
            }
            bytes += message.wire_size();
            if bytes > PAGE_BYTES && bytes > message.wire_size() {
                break;
            }
            message.write(&mut page);
        }
    }
    Ok(page.finish().into())
}

pub(super) fn read_page(page: &Bytes) -> impl Iterator<Item = Message> {
    let mut fields = FieldReader::new(page);
    std::iter::from_fn(move || Message::read(&mut fields, page))
}
