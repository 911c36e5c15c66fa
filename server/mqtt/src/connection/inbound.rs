//! The messages that a client publishes. They are acknowledged in order, each after its commit.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::pin,
    task::{Context, Poll, ready},
};

use futures_util::FutureExt;
use tidemark_client::Traffic;
use tidemark_gateway::embedded::PendingWrite;
use tokio::time::Instant;

use super::Connection;
use crate::{
    packet::{Ack, Publish},
    refusal::{Reason, Result},
};

/// With this many uncommitted bytes, the broker stops reading from the client.
const BYTES_MAX: usize = 512 << 10;
/// The QoS 2 messages that share a ticket, and their limit while repeats may still come.
const USED_IDS: usize = 32;
const USED_IDS_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Inbound {
    uncommitted: VecDeque<Uncommitted>,
    bytes: usize,
    /// The first QoS 2 message of this connection.
    first_id: Option<u16>,
    /// The client has released that, so it has had the time to send its repeats.
    has_repeated: bool,
    /// The client has exceeded its quota.
    pub paused_until: Option<Instant>,
}

struct Uncommitted {
    id: u16,
    qos: u8,
    bytes: usize,
    write: PendingWrite,
}

impl Connection<'_> {
    pub(super) fn has_room_for_publishes(&self) -> bool {
        let Inbound { uncommitted, bytes, paused_until, .. } = &self.inbound;
        uncommitted.len() < self.broker.services.config.receive_max.into()
            && *bytes < BYTES_MAX
            && paused_until.is_none()
    }

    pub(super) async fn publish(&mut self, publish: Publish) -> Result {
        let (config, subscriber, Publish { id, qos, .. }) =
            (&self.broker.services.config, self.subscriber.clone(), &publish);
        let (id, qos, publisher) = (*id, *qos, self.broker.publisher(&subscriber.identity));
        let bytes =
            publish.name.len() + publish.properties.len() + publish.payload.len() + subscriber.identity.client_id.len();
        self.inbound.paused_until = subscriber.identity.charge(Traffic::Produce, bytes);
        if qos == 2 && (self.is_persistent() || self.session.unreleased.contains(&id)) {
            poll_fn(|context| self.poll_commits(context)).await?;
        }
        if qos == 2 && self.session.unreleased.contains(&id) {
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
            poll_fn(|context| self.poll_commits(context)).await?;
            return self.answer(id, qos, Err(error.into()));
        } else if qos == 2 && self.is_persistent() {
            // If the broker fails before the session is stored, the repeat gets the same number, so the log recognises it. The
            // number must not depend on other messages, because Paho's clients send new ones before their repeats.
            let uses = self.session.used_ids.iter().filter(|used| **used == id).count();
            let written = publisher.write(publish, Some(self.session.ticket.wrapping_add(uses as i64))).await;
            if written.is_ok() {
                self.session.unreleased.insert(id);
                self.session.used_ids.push(id);
                self.inbound.first_id.get_or_insert(id);
                self.must_save = true;
            }
            return self.answer(id, qos, written);
        } else if publish.retain {
            poll_fn(|context| self.poll_commits(context)).await?;
            self.session.unreleased.extend((qos == 2).then_some(id));
            return self.answer(id, qos, publisher.write(publish, None).await);
        }
        let mut queuing = pin!(publisher.queue(publish));
        let queued = poll_fn(|context| match queuing.as_mut().poll(context) {
            Poll::Ready(queued) => Poll::Ready(Result::Ok(queued)),
            Poll::Pending => {
                let _ = self.poll_commits(context)?;
                Poll::Pending
            }
        });
        match queued.await? {
            Ok(write) => {
                self.session.unreleased.extend((qos == 2).then_some(id));
                self.inbound.uncommitted.push_back(Uncommitted { id, qos, bytes, write });
                self.inbound.bytes += bytes;
                Ok(())
            }
            Err(refusal) => {
                poll_fn(|context| self.poll_commits(context)).await?;
                self.answer(id, qos, Err(refusal))
            }
        }
    }

    /// Answers the messages that are committed, and resolves when none is left.
    pub(super) fn poll_commits(&mut self, context: &mut Context<'_>) -> Poll<Result> {
        while let Some(Uncommitted { id, qos, bytes, write }) = self.inbound.uncommitted.front_mut() {
            let (id, qos, written) = (*id, *qos, ready!(write.poll_unpin(context)));
            self.inbound.bytes -= *bytes;
            self.inbound.uncommitted.pop_front();
            self.answer(id, qos, written.map(drop).map_err(Into::into))?;
        }
        self.inbound.uncommitted.shrink_to(4);
        Poll::Ready(Ok(()))
    }

    /// A failure ends the connection if the client cannot be told otherwise, or if it should send the message again.
    fn answer(&mut self, id: u16, qos: u8, result: Result) -> Result {
        let services = &self.broker.services;
        (if result.is_ok() { &services.metrics.published } else { &services.metrics.refused })(1);
        if let Err(refusal) = &result {
            if qos == 2 {
                self.session.unreleased.remove(&id);
            }
            if qos == 0 || !self.socket.out.is_v5() || refusal.reason == Reason::Unavailable {
                return result;
            }
            services.warn(format_args!("a message of {} is refused: {refusal}", self.subscriber.identity));
        }
        if qos > 0 {
            self.socket.out.ack(if qos == 1 { Ack::Acknowledged } else { Ack::Received }, id, result.as_ref().err());
        }
        Ok(())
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
        self.must_save |= is_known && self.is_persistent();
        let known = Reason::PacketIdNotFound.unless(is_known, "the message was released before");
        self.socket.out.ack(Ack::Completed, id, known.err().as_ref());
    }
}
