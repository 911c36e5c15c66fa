//! The loop of a connection, its timers, and its end.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::{
    task::coop::{consume_budget, has_budget_remaining},
    time::Instant,
};

use super::{Dialed, inbound::Inbound, outbound::Outbound};
use crate::{
    broker::Broker,
    delivery::{Snapshot, Subscriber},
    login::DeviceLogin,
    packet::{Ack, Packet},
    refusal::{Reason, Refusal, Result},
    session::{Claim, Session},
    signal::{Signal, USER_REMOVED, WORK},
    socket::Socket,
    table::Urgency,
    timer::Timer,
};

/// The packets that are handled before the output gets its turn.
const PACKETS_PER_TURN: usize = 64;
/// A client that leaves more responses unread is not read either.
const RESPONSE_BYTES_MAX: usize = 16 << 10;
/// How long the delivery of a QoS 1 message may be unrecorded. It is repeated if the broker fails meanwhile.
const SAVE_AFTER: Duration = Duration::from_secs(5);
/// The same for positions that have only passed the messages of others.
const IDLE_SAVE_AFTER: Duration = Duration::from_secs(300);

/// A connection that must end first handles what its client has sent, until the client is silent for this long.
const ENDING_SILENCE: Duration = Duration::from_millis(20);
/// It does not do that for longer than another broker waits for it.
const ENDING_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Connection<'a> {
    pub(super) broker: &'a Broker,
    pub(super) socket: &'a mut Socket,
    pub(super) claim: Claim,
    pub(super) device: Option<Box<DeviceLogin>>,
    pub(super) subscriber: Arc<Subscriber>,
    /// Its subscriptions and positions are in the hub, and its flights are in `outbound`.
    pub(super) session: Session,
    pub(super) inbound: Inbound,
    pub(super) outbound: Outbound,
    /// The output must not be sent before the session is stored.
    pub(super) must_save: bool,
    pub(super) save_at: Option<Instant>,
    /// Whether messages were sent or acknowledged since the session was stored.
    pub(super) has_progressed: bool,
    pub(super) heard_at: Instant,
    pub(super) silence_max: Duration,
    pub(super) login_ends_at: Option<Instant>,
    pub(super) timer: Timer,
    pub(super) login_ended: Option<tidemark_server_gateway::LoginEnd>,
    /// Whether its subscriptions are those of a bridge, although their options cannot say so.
    pub(super) is_bridge: bool,
    /// The state of a connection that this broker has opened.
    pub(super) dialed: Option<Box<Dialed>>,
    /// Why the connection ends, and when at the latest.
    pub(super) ending: Option<Box<(Refusal, Instant)>>,
}

impl<'a> Connection<'a> {
    pub fn signal(&self) -> Arc<Signal> {
        self.claim.signal.clone()
    }

    pub(super) fn is_persistent(&self) -> bool {
        self.session.lifetime.expiry_s > 0
    }

    /// Has a persistent session stored before the output is sent.
    pub(super) fn save_before_output(&mut self, urgency: Urgency) {
        if self.is_persistent() {
            self.must_save = true;
            self.claim.demand(urgency);
        }
    }

    pub(super) fn save_soon(&mut self) {
        if self.is_persistent() {
            self.has_progressed = true;
            let soon = Instant::now() + SAVE_AFTER;
            self.save_at = Some(self.save_at.map_or(soon, |planned| planned.min(soon)));
        }
    }

    fn snapshot(&self) -> Session {
        let Snapshot { subscriptions, positions, sent_ahead } = self.broker.hub.snapshot(&self.subscriber);
        Session { subscriptions, positions, sent_ahead, flights: self.outbound.flights(), ..self.session.clone() }
    }

    pub(super) fn save(&mut self) -> BoxFuture<'_, Result> {
        Box::pin(async move {
            self.renew_ticket();
            let (session, began) = (self.snapshot(), Instant::now());
            self.claim.save(&session).await?;
            (self.must_save, self.save_at, self.has_progressed) = (false, None, false);
            self.heard_at += began.elapsed();
            Ok(())
        })
    }

    /// Returns when the client has left. The futures of single packets are boxed, so that an idle task is small.
    pub async fn run(&mut self) -> Result {
        loop {
            for _ in 0..PACKETS_PER_TURN {
                if !self.may_read() {
                    break;
                }
                let handling = match self.socket.next_packet()? {
                    None => break,
                    Some(Packet::Disconnect { keeps_will, session_expiry_s }) => {
                        return self.disconnect(keeps_will, session_expiry_s);
                    }
                    Some(packet) => self.handle(packet)?,
                };
                if let Some(handling) = { handling } {
                    handling.await?;
                }
                self.socket.stream.note_passed_on();
                self.heard_at = Instant::now();
            }
            self.send_messages();
            self.keep_dialed();
            if self.must_save {
                self.save().await?;
            }
            if !poll_fn(|context| self.poll_progress(context)).await? {
                return Ok(());
            }
            consume_budget().await;
        }
    }

    fn handle(&mut self, packet: Packet) -> Result<Option<BoxFuture<'_, Result>>> {
        match packet {
            Packet::Publish(publish) => return Ok(Some(self.publish(publish).boxed())),
            Packet::Oversized(oversized) => return Ok(Some(self.refuse(oversized.0, oversized.1).boxed())),
            Packet::Subscribe { .. } | Packet::Unsubscribe { .. } if self.dialed.is_some() => {
                return Err(Reason::ProtocolError.because("a server must not send this packet"));
            }
            Packet::Subscribe { id, subscription_id, filters } => {
                return Ok(Some(self.subscribe(id, subscription_id, filters).boxed()));
            }
            Packet::Unsubscribe { id, filters } => return Ok(Some(self.unsubscribe(id, filters).boxed())),
            Packet::Ack { kind: Ack::Released, id, .. } => self.release(id),
            Packet::Ack { kind, id, has_failed } => self.acknowledge(kind, id, has_failed)?,
            Packet::Ping => {
                self.socket.out.ping_response();
                self.device.iter().for_each(|device| device.note_contact());
            }
            Packet::Answer | Packet::Subscribed { .. } if self.dialed.is_none() => {
                return Err(Reason::ProtocolError.because("a client must not send this packet"));
            }
            Packet::Subscribed { id, code } => {
                self.dialed.iter_mut().for_each(|dialed| dialed.note_subscribed(id, code))
            }
            Packet::Answer | Packet::Connect(_) | Packet::Disconnect { .. } => {}
        }
        Ok(None)
    }

    fn disconnect(&mut self, keeps_will: bool, expiry_s: Option<u32>) -> Result {
        let expiry_s = expiry_s.filter(|_| self.dialed.is_none()).unwrap_or(self.session.lifetime.expiry_s);
        Reason::ProtocolError
            .unless(self.is_persistent() || expiry_s == 0, "DISCONNECT cannot extend a session whose expiry was 0")?;
        self.session.lifetime.expiry_s = expiry_s;
        self.session.will.take_if(|_| !keeps_will);
        Ok(())
    }

    fn is_listening(&self) -> bool {
        self.has_room_for_publishes() && !self.socket.stream.waits_for_room()
    }

    fn may_read(&self) -> bool {
        self.has_room_for_publishes()
            && self.socket.out.unsent_bytes() < self.outbound.unsent_bytes + RESPONSE_BYTES_MAX
    }

    /// Sends the output, and resolves when the loop has something to do. Returns false at the end of the stream.
    fn poll_progress(&mut self, context: &mut Context<'_>) -> Poll<Result<bool>> {
        let flags = self.claim.poll_signal(context)?;
        self.outbound.may_have_more |= flags & WORK != 0;
        let ended = match self.login_ended.as_mut().map(|ended| ended.as_mut().poll(context)) {
            Some(Poll::Ready(reason)) => Some(reason),
            _ => (flags & USER_REMOVED != 0).then_some("the user was removed, or has another password"),
        };
        if let Some(reason) = ended {
            self.login_ended = None;
            self.session.will = None;
            return Poll::Ready(Err(Reason::NotAuthorized.because(reason)));
        } else if let Err(refusal) = Claim::check_flags(flags) {
            self.ending.get_or_insert_with(|| Box::new((refusal, Instant::now() + ENDING_MAX)));
        }
        self.device
            .iter_mut()
            .try_for_each(|device| device.poll_allowed(context))
            .inspect_err(|_| self.session.will = None)?;
        if !self.is_listening() {
            // The client is not silent while the broker does not listen.
            self.heard_at = Instant::now();
        }
        let _ = self.poll_commits(context)?;
        if self.socket.poll_flush(context).is_ready() {
            self.outbound.unsent_bytes = 0;
        }
        let mut has_input = self.may_read() && self.socket.complete_len()?.is_some();
        if !has_input
            && self.may_read()
            && let Poll::Ready(is_open) = self.socket.poll_read(context)
        {
            if !is_open {
                return Poll::Ready(self.socket.check_end().map(|()| false));
            }
            (has_input, self.heard_at) = (true, Instant::now());
        }
        // A task without budget is not told what its socket has received.
        let is_silent = !has_input && self.is_listening() && has_budget_remaining();
        if self.poll_timer(context, is_silent)?.is_ready() || has_input || self.may_send() {
            Poll::Ready(Ok(true))
        } else {
            Poll::Pending
        }
    }

    fn poll_timer(&mut self, context: &mut Context<'_>, is_silent: bool) -> Poll<Result> {
        if self.is_persistent() && self.save_at.is_none() {
            self.save_at = Some(Instant::now() + IDLE_SAVE_AFTER);
        }
        let patience = if is_silent { ENDING_SILENCE } else { ENDING_MAX };
        let ends_at = self.ending.as_ref().map(|ending| ending.1.min(self.heard_at + patience));
        if let Some(ending) = self.ending.as_ref().filter(|_| ends_at <= Some(Instant::now())) {
            return Poll::Ready(Err(ending.0.clone()));
        }
        let others = [ends_at, self.save_at, self.login_ends_at, self.inbound.paused_until, self.outbound.paused_until];
        let silent_at = self.heard_at + self.silence_max;
        let next = others
            .into_iter()
            .flatten()
            .chain(self.dialed.as_ref().map(|dialed| dialed.wake_at()))
            .fold(silent_at, Instant::min);
        let Some(now) = self.timer.poll_until(context, next, silent_at)? else { return Poll::Pending };
        Reason::MaximumConnectTime
            .unless(self.login_ends_at.is_none_or(|end| now < end), "the token or the certificate has expired")?;
        self.inbound.paused_until.take_if(|end| *end <= now);
        self.outbound.paused_until.take_if(|end| *end <= now);
        if self.save_at.take_if(|at| *at <= now).is_some() && !self.claim.is_stored(&self.snapshot()) {
            self.save_before_output(if self.has_progressed { Urgency::Soon } else { Urgency::Late });
        }
        Poll::Ready(Ok(()))
    }

    /// Stores or ends the session, and queues the last packets.
    pub fn close(mut self: Box<Self>, result: Result) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // The will and the messages of the client's next connection must come after these.
            let mut result = result;
            while let Err(refusal) = poll_fn(|context| self.poll_commits(context)).await {
                result = result.and(Err(refusal));
            }
            let mut session = self.snapshot();
            let Self { broker, socket, mut claim, subscriber, outbound, must_save, dialed, .. } = *self;
            claim.demand(Urgency::Patient);
            broker.clients.remove(&subscriber);
            // Nobody else knows the listener whose ACL file applies to the will.
            let is_denied = |name| subscriber.identity.policy.is_some() && subscriber.identity.target(name).is_err();
            if session.will.as_ref().is_some_and(|will| is_denied(&will.message.content.name)) {
                session.will = None;
            }
            drop(outbound);
            if session.lifetime.expiry_s > 0 {
                broker.hub.prepare_return(&session.subscriptions, &session.positions);
            }
            for one in &session.subscriptions {
                broker.shared.leave(&subscriber, &one.filter).await;
            }
            broker.hub.unsubscribe(&subscriber, None);
            let (services, identity) = (&broker.services, &subscriber.identity);
            if let Err(refusal) = broker.close(claim, session).await {
                // The output would confirm what is not stored.
                socket.stream.is_broken |= must_save;
                if refusal.reason != Reason::TakenOver {
                    services.warn(format_args!("the session of {identity} keeps its earlier state: {refusal}"));
                }
            }
            match dialed {
                Some(dialed) => dialed.report_end(&result),
                None => socket.report_end(identity, identity.actor.address, result),
            }
        })
    }
}
