//! The messages that a client receives: packet ids, the window, repeats and topic aliases.

use std::{collections::VecDeque, sync::atomic::Ordering};

use tidemark_client::{Fetched, Isolation, KafkaError, ReadError, Traffic};
use tidemark_server_gateway::{GuardedRecord, Lease, Withheld};
use tokio::time::Instant;

use super::Connection;
use crate::{
    broker::Broker,
    delivery::{Delivery, Entry, Source, Terms},
    identity::Identity,
    packet::{
        Ack, Connect, Outgoing,
        property::{self, Value},
    },
    refusal::{Reason, Result},
    session::{Flight, Session},
    table::Urgency,
};

/// The messages in flight to a client of MQTT 3.1.1, which cannot name a limit.
const WINDOW: usize = 32;
/// Those of them at QoS 2. Any such client may be a bridge of Mosquitto, which acknowledges and drops further ones.
const QOS2_WINDOW: usize = 20;
const WINDOW_MAX: usize = 256;
/// The messages in flight are all read again after a reconnect, so their size has a limit, too.
const WINDOW_BYTES_MAX: usize = 1 << 20;
/// The messages and the bytes that are encoded before the input gets its turn.
const STEPS_PER_TURN: usize = 256;
const TURN_BYTES: usize = 32 << 10;
/// A longer name gets no alias.
const ALIASED_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Outbound {
    pub window: usize,
    limits_qos2: bool,
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    /// What the last connection had in flight. A flight without a message continues with PUBREL.
    repeats: VecDeque<(Flight, Option<Entry>)>,
    last_id: u16,
    /// The name of each alias from 1 on.
    aliases: Vec<String>,
    aliases_max: usize,
    /// The bytes of messages in the socket's output.
    pub unsent_bytes: usize,
    pub may_have_more: bool,
    /// The client has exceeded its quota.
    pub paused_until: Option<Instant>,
}

struct InFlight {
    flight: Flight,
    bytes: usize,
    lease: Option<Lease>,
}

impl Outbound {
    pub fn new(connect: &Connect, is_v5: bool, identity: &Identity) -> Self {
        let aliases_max = identity.limits().aliases_out_max.unwrap_or(identity.services.config.aliases_max);
        let named = if is_v5 { Some(connect.receive_max.into()) } else { identity.limits().window };
        let window = WINDOW_MAX.min(named.unwrap_or(WINDOW));
        Self {
            window,
            limits_qos2: named.is_none(),
            aliases_max: aliases_max.min(connect.aliases_max).into(),
            may_have_more: true,
            ..Self::default()
        }
    }

    /// Returns the flights that belong to the session. Those of shared subscriptions go to other members instead.
    pub fn flights(&self) -> Vec<Flight> {
        let own = self.in_flight.iter().filter(|one| one.lease.is_none()).map(|one| &one.flight);
        own.chain(self.repeats.iter().map(|(flight, _)| flight)).cloned().collect()
    }

    /// Reads the messages that the last connection had in flight.
    pub async fn restore(&mut self, broker: &Broker, identity: &Identity, session: &Session) -> Result {
        let (services, mut fetched) = (&broker.services, None::<Fetched>);
        if session.flights.iter().any(|flight| matches!(flight.source, Some(Source::Retained(_)))) {
            broker.retained.catch_up().await?;
        } else if !session.subscriptions.is_empty() {
            broker.retained.table.refresh().await?;
        }
        let is_in_log = |flight: &Flight| matches!(flight.source, Some(Source::Log { .. }));
        let _turn = match session.flights.iter().any(is_in_log) {
            true => broker.hub.turn_to_read().await,
            false => None,
        };
        for flight in &session.flights {
            let entry = match &flight.source {
                // A message that was sent ahead of the log cannot be found again.
                None | Some(Source::Log { offset: ..0, .. }) => None,
                Some(Source::Retained(name)) => broker
                    .retained
                    .get(identity, name)
                    .and_then(|message| Entry::of_retained(identity.rules(), message)),
                Some(Source::Log { topic, partition, offset, timestamp_ms }) => {
                    fetched.take_if(|last| {
                        (&last.topic, last.partition) != (topic, *partition)
                            || !(last.offset..last.next_offset).contains(offset)
                    });
                    if fetched.is_none() {
                        fetched = fetch(broker, topic, *partition, *offset).await?;
                    }
                    let record = fetched
                        .as_ref()
                        .and_then(|fetched| fetched.records().flatten().find(|record| record.offset == *offset));
                    let record = record.filter(|record| record.timestamp_ms == *timestamp_ms);
                    (services.protocol.missed)(record.is_none().into());
                    record.and_then(|record| {
                        Entry::of_record(
                            services,
                            identity.own_rules.as_ref(),
                            &GuardedRecord::new(topic, *partition, record),
                        )
                    })
                }
            };
            self.repeats.push_back((flight.clone(), entry.filter(|entry| identity.can_reach(&entry.target))));
            self.last_id = flight.id;
        }
        Ok(())
    }

    pub fn next_id(&mut self) -> u16 {
        loop {
            self.last_id = self.last_id.checked_add(1).unwrap_or(1);
            if self.in_flight.iter().all(|one| one.flight.id != self.last_id) {
                return self.last_id;
            }
        }
    }

    fn push(&mut self, flight: Flight, bytes: usize, lease: Option<Lease>) {
        self.in_flight_bytes += bytes;
        self.in_flight.push_back(InFlight { flight, bytes, lease });
    }
}

/// Returns `None` if the log no longer has the offset.
async fn fetch(broker: &Broker, topic: &str, partition: i32, offset: i64) -> Result<Option<Fetched>> {
    match broker
        .services
        .cluster
        .client
        .fetch_existing(topic, partition, offset, 16 << 10, Isolation::ReadUncommitted)
        .await
    {
        Err(ReadError::Client(error))
            if error.kafka_error().is_none_or(|error| error.code != KafkaError::UNKNOWN_TOPIC_OR_PARTITION) =>
        {
            Err(error.into())
        }
        fetched => Ok(fetched.ok()),
    }
}

impl Connection<'_> {
    pub(super) fn may_send(&self) -> bool {
        let Outbound { may_have_more, in_flight, window, in_flight_bytes, unsent_bytes, paused_until, .. } =
            &self.outbound;
        let has_qos2_window = || {
            in_flight.len() < QOS2_WINDOW
                || in_flight.iter().filter(|one| one.flight.terms.qos == 2).count() < QOS2_WINDOW
        };
        let has_window = in_flight.len() < *window
            && (!self.outbound.limits_qos2 || has_qos2_window())
            && *in_flight_bytes < WINDOW_BYTES_MAX;
        *may_have_more
            && has_window
            && *unsent_bytes < TURN_BYTES
            && paused_until.is_none()
            && !self.socket.stream.is_broken
            && self.ending.is_none()
    }

    pub(super) fn send_messages(&mut self) {
        let mut sent = 0;
        for _ in 0..STEPS_PER_TURN {
            if !self.may_send() {
                break;
            } else if let Some((flight, message)) = self.outbound.repeats.pop_front() {
                self.repeat(flight, message.as_ref());
            } else if let Some(step) = self.subscriber.step(&self.broker.retained) {
                sent += i64::from(step.is_some_and(|delivery| self.deliver(delivery)));
            } else {
                self.outbound.may_have_more = false;
                self.outbound.repeats.shrink_to_fit();
                self.broker.hub.refill(&self.subscriber);
            }
        }
        self.subscriber.in_flight.store(self.outbound.in_flight.len() as u32, Ordering::Relaxed);
        if sent > 0 {
            (self.broker.services.metrics.delivered)(sent);
        }
    }

    fn repeat(&mut self, flight: Flight, message: Option<&Entry>) {
        match message {
            Some(message) if self.encode(message, &flight.terms, flight.id, true) == Ok(true) => {
                self.outbound.push(flight, message.wire_size(), None)
            }
            // The client may hold the id even if the message is gone.
            _ if flight.terms.qos == 2 => {
                self.socket.out.ack(Ack::Released, flight.id, None);
                self.outbound.push(Flight { source: None, ..flight }, 0, None);
            }
            _ => {}
        }
    }

    fn deliver(&mut self, delivery: Delivery) -> bool {
        let (message, qos) = (&delivery.entry, delivery.terms.qos);
        let id = if qos > 0 { self.outbound.next_id() } else { 0 };
        let Ok(is_sent) = self.encode(message, &delivery.terms, id, false) else { return false };
        if is_sent && qos > 0 {
            let flight = Flight { id, source: Some(delivery.source()), terms: delivery.terms };
            self.outbound.push(flight, message.wire_size(), delivery.lease);
            if qos == 2 {
                self.save_before_output(Urgency::Durable);
            }
            self.save_soon();
        } else if let Some(lease) = delivery.lease {
            lease.finish();
        }
        is_sent
    }

    /// Returns false if the message has expired or is too large for the client. It counts as delivered then.
    fn encode(
        &mut self,
        entry: &Entry,
        terms: &Terms,
        id: u16,
        is_repeat: bool,
    ) -> std::result::Result<bool, Withheld> {
        let (message, identity) = (&entry.message, &self.subscriber.identity);
        let (services, content, Outbound { aliases, aliases_max, unsent_bytes, paused_until, .. }) =
            (&self.broker.services, &message.content, &mut self.outbound);
        let (mut own, out) = (Vec::new(), &mut self.socket.out);
        let seconds_left = message.seconds_left(|| services.cluster.now_ms());
        if seconds_left == Some(0) && !is_repeat {
            (services.metrics.dropped)(1);
            return Ok(false);
        }
        // No message is taken during a pause, so only the ACLs can withhold this one.
        let own_name = identity.limits().renaming.outward(&content.name).ok_or(Withheld::Denied)?;
        let payload = identity.open_message(message, &entry.target, &entry.payload)?;
        *paused_until = identity.paused_until(Traffic::Fetch);
        let known = aliases.iter().position(|name| *name == content.name);
        let alias = known
            .or((aliases.len() < *aliases_max && content.name.len() <= ALIASED_BYTES_MAX).then_some(aliases.len()));
        seconds_left
            .into_iter()
            .for_each(|seconds| property::put(&mut own, property::MESSAGE_EXPIRY, Value::Number(seconds)));
        alias
            .into_iter()
            .for_each(|place| property::put(&mut own, property::TOPIC_ALIAS, Value::Number(place as u32 + 1)));
        terms
            .subscription_ids
            .iter()
            .for_each(|id| property::put(&mut own, property::SUBSCRIPTION_ID, Value::Number(*id)));
        let (name, before) = (if known.is_some() { "" } else { &own_name }, out.unsent_bytes());
        let outgoing = Outgoing {
            name,
            id,
            qos: terms.qos,
            retain: terms.retain && self.dialed.as_ref().is_none_or(|dialed| dialed.sends_retained),
            is_repeat,
            properties: [&content.properties, &own],
            payload,
        };
        let fits = out.publish(&outgoing);
        self.dialed.iter_mut().for_each(|dialed| dialed.note_sent(identity, &own_name, &outgoing, fits));
        if !fits {
            (services.metrics.dropped)(1);
            return Ok(false);
        } else if alias != known {
            aliases.push(content.name.clone());
        }
        services.totals.sent.add_message(payload);
        *unsent_bytes += out.unsent_bytes() - before;
        Ok(true)
    }

    /// Handles PUBACK, PUBREC and PUBCOMP.
    pub(super) fn acknowledge(&mut self, kind: Ack, id: u16, has_failed: bool) -> Result {
        self.dialed.iter_mut().for_each(|dialed| dialed.note_answer(&self.subscriber.identity, id, has_failed));
        let (continues, outbound) = (kind == Ack::Received && !has_failed, &mut self.outbound);
        // A client may answer what it got over its last connection before that is repeated.
        if let Some((flight, _)) = outbound
            .repeats
            .iter()
            .position(|(flight, _)| flight.id == id)
            .and_then(|place| outbound.repeats.remove(place))
        {
            outbound.push(flight, 0, None);
        }
        let Some(place) = outbound.in_flight.iter().position(|one| one.flight.id == id) else {
            if continues {
                self.socket.out.ack(
                    Ack::Released,
                    id,
                    Some(&Reason::PacketIdNotFound.because("no message has this id")),
                );
            }
            return Ok(());
        };
        let flight = &mut outbound.in_flight[place].flight;
        let fits = (kind == Ack::Acknowledged) == (flight.terms.qos == 1)
            && (kind != Ack::Completed || flight.source.is_none());
        Reason::ProtocolError.unless(fits, "the acknowledgement does not fit the QoS or the state of its message")?;
        if continues {
            flight.source = None;
            self.save_before_output(Urgency::Durable);
            self.socket.out.ack(Ack::Released, id, None);
        } else if let Some(InFlight { bytes, lease, .. }) = outbound.in_flight.remove(place) {
            outbound.in_flight_bytes -= bytes;
            if outbound.in_flight.is_empty() && !outbound.may_have_more {
                outbound.in_flight.shrink_to(4);
            }
            lease.into_iter().for_each(Lease::finish);
            self.save_soon();
        }
        Ok(())
    }
}
