//! The messages that a client publishes. They are acknowledged in order, each after its commit.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::pin,
    task::{Context, Poll, ready},
};

use futures_util::FutureExt;
use tidemark_client::Traffic;
use tokio::time::Instant;

use super::Connection;
use crate::{
    name,
    packet::{Ack, Publish},
    policy::Policy,
    publisher::Write,
    refusal::{Reason, Refusal, Result},
    table::Urgency,
};

/// With this many uncommitted bytes, the broker stops reading from the client.
const BYTES_MAX: usize = 512 << 10;
/// A connection that must end takes this many uncommitted messages, because it has no time for several slow commits.
const ENDING_MESSAGES_MAX: u16 = 4096;
/// The QoS 2 messages that share a ticket, and their limit while repeats may still come.
const USED_IDS: usize = 32;
const USED_IDS_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Inbound {
    uncommitted: VecDeque<Uncommitted>,
    bytes: usize,
    /// Whether the uncommitted messages have gone through the claim's fence.
    is_fenced: bool,
    has_answered: bool,
    /// The first QoS 2 message of this connection.
    first_id: Option<u16>,
    /// The client has released that, so it has had the time to send its repeats.
    has_repeated: bool,
    /// The client has exceeded its quota.
    pub paused_until: Option<Instant>,
}

/// What the answer to a message needs.
struct Label {
    id: u16,
    qos: u8,
    name: String,
}

struct Uncommitted {
    label: Label,
    bytes: usize,
    write: Write,
}

/// Applies the limits of a listener, and gives a message its name in the log.
pub(super) fn adapt(limits: &Policy, publish: &mut Publish) -> Result {
    Reason::QosNotSupported.unless(publish.qos <= limits.highest_qos(), "the QoS is above the listener's max_qos")?;
    Reason::RetainNotSupported
        .unless(!(publish.retain && limits.refuses_retained), "the broker has `retain_available false`")?;
    let has_name = limits.renaming.inward(&mut publish.name);
    Reason::NotAuthorized.unless(has_name, "the topic is outside those of this connection").map_err(Refusal::into_final)
}

impl Connection<'_> {
    pub(super) fn has_room_for_publishes(&self) -> bool {
        let Inbound { uncommitted, bytes, paused_until, .. } = &self.inbound;
        let count_max =
            self.broker.services.config.receive_max.max(if self.ending.is_some() { ENDING_MESSAGES_MAX } else { 0 });
        uncommitted.len() < count_max.into() && *bytes < BYTES_MAX && paused_until.is_none()
    }

    pub(super) async fn publish(&mut self, mut publish: Publish) -> Result {
        let is_echo = self.dialed.as_ref().is_some_and(|dialed| dialed.is_echo(&publish));
        if let Err(refusal) = adapt(self.subscriber.identity.limits(), &mut publish) {
            return if refusal.is_final { self.refuse(publish, refusal).await } else { Err(refusal) };
        } else if is_echo || self.has_retained_already(&publish) {
            poll_fn(|context| self.poll_commits(context)).await?;
            self.session.unreleased.extend((publish.qos == 2).then_some(publish.id));
            self.confirm(publish.id, publish.qos, None);
            return Ok(());
        }
        let handled = self.take_publish(publish).await;
        self.inbound.paused_until = self.subscriber.identity.paused_until(Traffic::Produce);
        handled
    }

    async fn take_publish(&mut self, mut publish: Publish) -> Result {
        let (config, subscriber, Publish { id, qos, .. }) =
            (&self.broker.services.config, self.subscriber.clone(), &publish);
        let (id, qos, publisher) = (*id, *qos, self.broker.publisher(&subscriber.identity));
        let bytes = publisher.size(&publish);
        if qos == 2 && (self.is_persistent() || self.session.unreleased.contains(&id)) {
            poll_fn(|context| self.poll_commits(context)).await?;
        }
        if qos == 2 && self.session.unreleased.contains(&id) {
            subscriber.identity.charge(Traffic::Produce, bytes);
            self.socket.out.ack(Ack::Received, id, None);
            return Ok(());
        }
        let is_within =
            qos == 0 || !self.socket.out.is_v5() || self.session.unreleased.len() < config.receive_max.into();
        Reason::ReceiveMaximumExceeded
            .unless(is_within, "the client has more unfinished messages than Receive Maximum allows")?;
        if let Some(Err(error)) =
            self.device.as_ref().map(|own| own.devices.count_message(&own.client, publish.payload.len()))
        {
            subscriber.identity.charge(Traffic::Produce, bytes);
            return self.refuse(publish, error.into()).await;
        }
        let rivals = if publish.retain { self.claim.rival_wills(&publish.name) } else { Vec::new() };
        if !rivals.is_empty() {
            // The rare steps are boxed, so that the future of each message stays small.
            self.answering(Box::pin(self.broker.publish_earlier_wills(rivals))).await??;
        }
        let label = Label { id, qos, name: publish.name.clone() };
        if qos == 2 && self.is_persistent() {
            // If the broker fails before the session is stored, the repeat gets the same number, so the log recognises it. The
            // number must not depend on other messages, because Paho's clients send new ones before their repeats.
            let uses = self.session.used_ids.iter().filter(|used| **used == id).count();
            let written = Box::pin(publisher.write_once(publish, self.session.ticket.wrapping_add(uses as i64))).await;
            if written.is_ok() {
                self.session.unreleased.insert(id);
                self.session.used_ids.push(id);
                self.inbound.first_id.get_or_insert(id);
                self.save_before_output(Urgency::Durable);
            }
            return self.answer(label, written);
        }
        if qos == 0 && publisher.live.is_some() {
            let is_urgent = !self.broker.shared.is_empty();
            publish = match self.answering(pin!(publisher.send_ahead(publish, is_urgent))).await? {
                Ok(None) => {
                    self.note_accepted(&label.name);
                    return Ok(());
                }
                Ok(Some(unsuited)) => unsuited,
                Err(refusal) => return self.refuse_in_turn(label, refusal).await,
            };
        }
        // Messages keep their order only on the same way.
        let follows_fenced = self.inbound.is_fenced && !self.inbound.uncommitted.is_empty();
        let fenced = (publish.retain || follows_fenced).then(|| self.claim.fenced_writes()).flatten();
        if fenced.is_some() && !follows_fenced {
            poll_fn(|context| self.poll_commits(context)).await?;
        }
        self.inbound.is_fenced = fenced.is_some();
        match self.answering(pin!(publisher.queue(publish, fenced))).await? {
            Ok(write) => {
                self.session.unreleased.extend((qos == 2).then_some(id));
                self.inbound.uncommitted.push_back(Uncommitted { label, bytes, write });
                self.inbound.bytes += bytes;
                Ok(())
            }
            Err(refusal) => self.refuse_in_turn(label, refusal).await,
        }
    }

    /// Refuses a message in its turn.
    pub(super) async fn refuse(&mut self, Publish { id, qos, name, .. }: Publish, refusal: Refusal) -> Result {
        self.refuse_in_turn(Label { id, qos, name }, refusal).await
    }

    async fn refuse_in_turn(&mut self, label: Label, refusal: Refusal) -> Result {
        poll_fn(|context| self.poll_commits(context)).await?;
        self.answer(label, Err(refusal))
    }

    /// Ends the report that a refused message holds this client up, if its first message is accepted.
    fn note_accepted(&mut self, name: &str) {
        let identity = &self.subscriber.identity;
        if !std::mem::replace(&mut self.inbound.has_answered, true) {
            self.broker.services.refused_clients.forget(identity, identity.actor.address, name);
        }
    }

    /// Awaits some work, and meanwhile answers the earlier messages, which may hold the memory that it waits for.
    async fn answering<T>(&mut self, mut work: impl Future<Output = T> + Unpin) -> Result<T> {
        poll_fn(|context| match work.poll_unpin(context) {
            Poll::Ready(result) => Poll::Ready(Ok(result)),
            Poll::Pending => {
                let _ = self.poll_commits(context)?;
                Poll::Pending
            }
        })
        .await
    }

    /// Answers the messages that are committed, and resolves when none is left.
    pub(super) fn poll_commits(&mut self, context: &mut Context<'_>) -> Poll<Result> {
        while let Some(first) = self.inbound.uncommitted.front_mut() {
            let written = ready!(first.write.poll_unpin(context));
            if let Some(Uncommitted { label, bytes, .. }) = self.inbound.uncommitted.pop_front() {
                self.inbound.bytes -= bytes;
                self.answer(label, written)?;
            }
        }
        self.inbound.uncommitted.shrink_to(4);
        Poll::Ready(Ok(()))
    }

    /// A failure ends the connection if the client cannot be told otherwise, or if it should send the message again.
    fn answer(&mut self, Label { id, qos, name }: Label, mut result: Result) -> Result {
        if result.is_ok() {
            self.note_accepted(&name);
        }
        self.inbound.has_answered = true;
        let (services, identity) = (&self.broker.services, &self.subscriber.identity);
        (if result.is_ok() { &services.metrics.published } else { &services.metrics.refused })(1);
        if let Err(refusal) = &mut result {
            tidemark_system::refusals::note("MQTT messages are refused for", &name);
            if qos == 2 {
                self.session.unreleased.remove(&id);
            }
            // A bridge announces its state at each connection, and cannot be told to stop.
            let is_notification = name::is_of_system(&name) && (self.is_bridge || !name::is_reserved(&name));
            if self.dialed.is_some() && refusal.is_final && refusal.reason != Reason::NotAuthorized {
                services.report_lost(
                    &format!("bridge/{}/in", identity.client_id),
                    format!("{identity} has dropped messages, such as one to {name:.200}: {refusal}"),
                );
            }
            // The other broker of a bridge would take a reason code for the last word.
            if qos > 0
                && self.socket.out.is_v5()
                && (self.dialed.is_none() || refusal.is_final)
                && !matches!(refusal.reason, Reason::Unavailable | Reason::TakenOver)
            {
                services.warn(format_args!("a message of {identity} is refused: {refusal}"));
                // An acknowledgement has no code for the size of its packet.
                if refusal.reason == Reason::PacketTooLarge {
                    refusal.reason = Reason::ImplementationSpecific;
                }
            } else if refusal.is_final && (self.socket.drops_refused || is_notification) {
                services.report_dropped(identity, &name, refusal);
            } else {
                self.socket.refused_name.get_or_insert(name.into());
                return result;
            }
        }
        self.confirm(id, qos, result.as_ref().err());
        Ok(())
    }

    fn confirm(&mut self, id: u16, qos: u8, refusal: Option<&Refusal>) {
        if qos > 0 {
            self.socket.out.ack(if qos == 1 { Ack::Acknowledged } else { Ack::Received }, id, refusal);
        }
    }

    /// Keeps the session small. It must be stored before the next message is written.
    pub(super) fn renew_ticket(&mut self) {
        if self.session.used_ids.len() >= if self.inbound.has_repeated { USED_IDS } else { USED_IDS_MAX } {
            self.session.ticket =
                self.session.ticket.wrapping_add(std::mem::take(&mut self.session.used_ids).len() as i64);
        }
    }

    /// Handles PUBREL. The client may use the id for another message after PUBCOMP.
    pub(super) fn release(&mut self, id: u16) {
        self.inbound.has_repeated |= self.inbound.first_id == Some(id);
        let is_known = self.session.unreleased.remove(&id);
        if is_known {
            self.save_before_output(Urgency::Durable);
        }
        let known = Reason::PacketIdNotFound.unless(is_known, "the message was released before");
        self.socket.out.ack(Ack::Completed, id, known.err().as_ref());
    }
}
