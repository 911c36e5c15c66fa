//! Gives the new machine of a site the retained messages that the core has from the former one.
//!
//! They go straight into the table. Publishing them would store them again, send them to the core as news, and set off the
//! site's routes.

use bytes::Bytes;
use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    wire::mqtt::{INHERIT, ManageMqttRequest},
};
use tidemark_record::fields::FieldWriter;

use super::answers::{PAGE_BYTES, read_page};
use crate::{
    broker::Broker,
    identity::Identity,
    name,
    policy::Policy,
    refusal::{Reason, Result},
    signal::STOPPING,
};

/// Sends a site all retained messages below its name. An empty page ends them.
pub(super) async fn hand_over(broker: &Broker, identity: &Identity, edge: &Admin, site: &str) -> Result {
    broker.retained.catch_up().await?;
    let (filter, mut cursor) = (format!("{site}/#"), Some(String::new()));
    let mut has_sent = false;
    loop {
        let (mut page, mut bytes) = (FieldWriter::default(), 0);
        while cursor.is_some() && bytes < PAGE_BYTES {
            let Some(mut message) = broker.retained.step(identity, &filter, &mut cursor) else { continue };
            message.content.expiry_s = message.seconds_left(|| broker.services.cluster.now_ms());
            if message.content.expiry_s != Some(0) {
                message.move_down();
                bytes += message.wire_size();
                message.write(&mut page);
            }
        }
        let request = ManageMqttRequest { body: page.finish().into(), ..ManageMqttRequest::new(INHERIT, "", "") };
        has_sent |= bytes > 0;
        if has_sent {
            edge.manage_mqtt(None, &request).await?;
        }
        if bytes == 0 {
            return Ok(());
        }
    }
}

/// Keeps those messages of a page for which the site has nothing newer.
pub(crate) async fn inherit(
    broker: &Broker,
    page: &Bytes,
    deleted: &std::collections::BTreeSet<String>,
) -> Result<Value> {
    let services = &broker.services;
    Reason::NotAuthorized.unless(services.options.accepts_from_core, "the site accepts no messages from its core")?;
    broker.retained.catch_up().await?;
    let identity = Identity::of_broker(services.clone(), "", Policy::default());
    let mut messages = Vec::from_iter(read_page(page).filter(|message| {
        let name = &message.content.name;
        !deleted.contains(name)
            && name::is_name(name)
            && !name::is_reserved(name)
            && identity.rules().target(name).is_ok()
    }));
    messages.iter_mut().for_each(|message| message.published_ms = services.cluster.now_ms());
    broker.retained.add_missing(&identity, &messages).await?;
    if page.is_empty() {
        // Only a new subscription gets retained messages, and the clients were probably here before the link.
        tracing::info!(
            "the core has returned the retained messages of the former machine, so the clients connect again"
        );
        broker.sessions.signal_all("", STOPPING);
    }
    Ok(json!({}))
}
