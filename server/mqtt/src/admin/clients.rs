//! Lists the clients with their subscriptions, and counts the messages that wait for each.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use serde_json::{Value, json};
use tidemark_client::Record;
use tidemark_server_gateway::{ANONYMOUS, Actor};

use super::history::read_back;
use crate::{
    broker::Broker,
    clients::Presence,
    delivery::{Index, Snapshot, Subscription},
    identity::{BRIDGE, DEVICE, Identity, bridge_actor},
    message::{self, Message, Sender},
    name,
    packet::Version,
    refusal::Result,
    session::Session,
};

const CLIENTS_MAX: usize = 10_000;
const SUBSCRIPTIONS_SHOWN: usize = 50;

struct Listed {
    row: Value,
    sender: Sender,
    subscriptions: Vec<Subscription>,
    /// The offset in each partition that it reads.
    positions: BTreeMap<(String, i32), i64>,
    is_connected: bool,
    is_bridge: bool,
    backlog: usize,
    is_exact: bool,
}

/// Returns the name with which a client has logged in, or nothing.
pub(super) fn login_name(principal: &str) -> String {
    match principal.strip_prefix(DEVICE).and_then(|rest| rest.split('/').next().zip(rest.rsplit('/').next())) {
        Some((tenant, device)) => format!("{device}@{tenant}"),
        None => principal.split_once(':').filter(|_| principal != ANONYMOUS).unwrap_or_default().1.to_owned(),
    }
}

impl Listed {
    fn new(
        identity: &Identity,
        Session { subscriptions, positions: stored, .. }: Session,
        in_flight: usize,
        presence: Option<&Presence>,
    ) -> Self {
        let (mut positions, is_bridge) = (BTreeMap::new(), *identity.actor.principal == *BRIDGE);
        for pattern in identity.patterns(&subscriptions) {
            for (topic, view) in identity.services.topics(&pattern) {
                let offset =
                    |index| stored.iter().find(|(own, _)| *own == (view.id, index)).map_or(0, |(_, own)| own.offset);
                positions.extend((0..view.partitions).map(|index| ((topic.clone(), index), offset(index))));
            }
        }
        let user = login_name(&identity.actor.principal);
        let shown = subscriptions
            .iter()
            .take(SUBSCRIPTIONS_SHOWN)
            .map(|one| json!({"filter": format!("{:.200}", one.filter), "qos": one.options.qos()}));
        let row = json!({
            "client": identity.client_id,
            "user": (!user.is_empty()).then(|| format!("{user:.200}")),
            "bridge": is_bridge,
            "connected": presence.is_some(),
            "since_ms": presence.map(|own| own.since_ms),
            "broker": presence.map(|_| identity.services.cluster.broker.id()),
            "address": presence.filter(|_| !is_bridge).map(|_| identity.actor.address.to_string()),
            "version": presence.map(|own| match own.version {
                Version::V31 => "3.1",
                Version::V311 => "3.1.1",
                Version::V5 => "5",
            }),
            "persistent": presence.is_none_or(|own| own.is_persistent),
            "subscriptions": shown.collect::<Value>(),
            "subscription_count": subscriptions.len(),
            "in_flight": in_flight,
        });
        let (sender, is_connected) = (identity.sender.clone(), presence.is_some());
        Self { row, sender, subscriptions, positions, is_connected, is_bridge, backlog: in_flight, is_exact: true }
    }

    fn awaits(&self, message: &Message) -> bool {
        self.subscriptions.iter().any(|one| {
            let is_kept = self.is_connected || (one.options.qos() > 0 && (self.is_bridge || message.content.qos > 0));
            is_kept
                && name::matches(&one.filter, &message.content.name)
                && !(one.options.no_local() && message.sender == self.sender)
        })
    }
}

/// Lists the clients whose id or user contains a text.
pub(super) async fn list(broker: &Broker, text: &str, lists_closed: bool) -> Result<Value> {
    let is_meant = |principal: &str, id: &str| id.contains(text) || login_name(principal).contains(text);
    let (mut connected, mut closed) = (broker.clients.all(), Vec::new());
    connected.retain(|one| is_meant(&one.subscriber.identity.actor.principal, &one.subscriber.identity.client_id));
    if lists_closed {
        connected.clear();
        broker.sessions.table.refresh().await?;
        broker.sessions.for_each_closed(|principal, id, row| {
            closed.extend(
                is_meant(principal, id)
                    .then(|| (Actor { principal: principal.into(), ..bridge_actor() }, id.to_owned(), row.clone())),
            );
        });
    }
    let left_out = (connected.len() + closed.len()).saturating_sub(CLIENTS_MAX);
    let of_connected = |presence: &Presence| {
        let Snapshot { subscriptions, positions, .. } = broker.hub.snapshot(&presence.subscriber);
        let in_flight = presence.subscriber.in_flight.load(Ordering::Relaxed) as usize;
        Listed::new(
            &presence.subscriber.identity,
            Session { subscriptions, positions, ..Session::default() },
            in_flight,
            Some(presence),
        )
    };
    let of_closed = |(actor, id, row)| {
        let session = Session::decode(&row)?;
        let (closed_ms, in_flight) = (session.lifetime.closed_ms, session.flights.len());
        let mut listed = Listed::new(&Identity::new(broker.services.clone(), &actor, id), session, in_flight, None);
        listed.row["since_ms"] = closed_ms.into();
        Some(listed)
    };
    let mut all: Vec<_> =
        connected.iter().map(of_connected).chain(closed.into_iter().filter_map(of_closed)).take(CLIENTS_MAX).collect();
    count_backlogs(broker, &mut all).await;
    let row = |Listed { mut row, backlog, is_exact, .. }| {
        (row["backlog"], row["backlog_is_exact"]) = (backlog.into(), is_exact.into());
        row
    };
    Ok(json!({"clients": all.into_iter().map(row).collect::<Value>(), "left_out": left_out}))
}

/// Reads each partition once for all sessions.
async fn count_backlogs(broker: &Broker, all: &mut [Listed]) {
    let (mut filters, mut partitions) = (Index::default(), BTreeMap::<_, BTreeMap<usize, i64>>::new());
    for (number, listed) in all.iter_mut().enumerate() {
        listed.subscriptions.iter().for_each(|one| filters.insert(&one.filter, Arc::new(number)));
        for (partition, offset) in std::mem::take(&mut listed.positions) {
            partitions.entry(partition).or_default().insert(number, offset);
        }
    }
    for ((topic, index), offsets) in &partitions {
        let mut count = |record: &Record| {
            let Some(name) = message::name_of(record) else { return };
            let matching = filters.matching(name).into_iter().flatten().map(|number| **number);
            let mut behind: Vec<_> =
                matching.filter(|number| offsets.get(number).is_some_and(|own| *own <= record.offset)).collect();
            behind.sort_unstable();
            behind.dedup();
            let message = std::cell::LazyCell::new(|| Message::of_record(name, record));
            behind.into_iter().for_each(|number| all[number].backlog += usize::from(all[number].awaits(&message)));
        };
        let from = offsets.values().copied().min().unwrap_or(0);
        let reached =
            read_back(&broker.services, (topic, *index), from, partitions.len(), &mut count).await.unwrap_or(i64::MAX);
        offsets.iter().for_each(|(number, own)| all[*number].is_exact &= reached <= *own);
    }
}
