//! The start, the loop and the end of a device's connection.

use std::{
    collections::VecDeque,
    future::poll_fn,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_devices::Offer;
use tidemark_server_gateway::Actor;
use tokio::{task::coop::consume_budget, time::Instant};

use super::{downlink::Subscription, uplink::Uncommitted};
use crate::{
    broker::Broker,
    login::{DeviceLogin, negotiate},
    packet::{
        Ack, Connect, Packet,
        property::{self, Value},
    },
    refusal::{Reason, Result},
    session::Claim,
    socket::Socket,
    timer::Timer,
};

/// What a packet may have besides its payload.
const HEADER_BYTES: usize = 128;
const UNCOMMITTED_MAX: usize = 128;
/// A device that leaves more unread is not read either.
const UNSENT_BYTES_MAX: usize = 16 << 10;

pub(crate) struct DeviceConnection<'a> {
    pub(super) broker: &'a Broker,
    pub(super) socket: &'a mut Socket,
    /// It ends an earlier connection with the same client id, which would otherwise take the device's commands.
    claim: Claim,
    pub(super) login: DeviceLogin,
    pub(super) uncommitted: VecDeque<Uncommitted>,
    pub(super) subscriptions: Vec<Subscription>,
    /// The commands that await PUBACK, each with its deadline. At QoS 0, the id is 0 and they await their last byte.
    pub(super) unconfirmed: Vec<(u16, Offer, Instant)>,
    pub(super) window: usize,
    pub(super) last_id: u16,
    pub(super) paused_until: Option<Instant>,
    heard_at: Instant,
    silence_max: Duration,
    timer: Timer,
}

impl<'a> DeviceConnection<'a> {
    pub async fn open(
        broker: &'a Broker,
        socket: &'a mut Socket,
        mut connect: Box<Connect>,
        actor: Actor,
        login: DeviceLogin,
    ) -> Result<Box<Self>> {
        let payload_bytes_max = login.devices.payload_bytes_max(login.client.login().map(|(tenant, _)| tenant));
        socket.packet_bytes_max =
            payload_bytes_max.saturating_add(HEADER_BYTES).min(socket.packet_bytes_max as usize) as u32;
        let mut properties = negotiate(&broker.services, &mut connect, socket, None)?;
        for (id, value) in [
            (property::MAXIMUM_QOS, 1),
            (property::SESSION_EXPIRY, 0),
            (property::SUBSCRIPTION_IDS_AVAILABLE, 0),
            (property::SHARED_SUBSCRIPTIONS_AVAILABLE, 0),
        ] {
            property::put(&mut properties, id, Value::Number(value));
        }
        let mut claim = broker.sessions.enter(&actor.principal, &connect.client_id).await;
        claim.acquire(|| socket.may_be_abandoned()).await?;
        socket.out.accept_connection(false, &properties)?;
        let ((uncommitted, subscriptions, unconfirmed), silence_max) =
            (Default::default(), Duration::from_millis(u64::from(connect.keep_alive_s) * 1500));
        Ok(Box::new(Self {
            window: connect.receive_max.into(),
            last_id: 0,
            paused_until: None,
            heard_at: Instant::now(),
            timer: Timer::new(silence_max),
            broker,
            socket,
            claim,
            login,
            uncommitted,
            subscriptions,
            unconfirmed,
            silence_max,
        }))
    }

    pub async fn serve(mut self: Box<Self>) {
        let result = self.run().await;
        self.close(result).boxed().await;
    }

    async fn run(&mut self) -> Result {
        loop {
            let handling: BoxFuture<'_, Result> = match poll_fn(|context| self.poll_packet(context)).await? {
                None | Some(Packet::Disconnect { .. }) => return Ok(()),
                Some(packet) => self.handle(packet).boxed(),
            };
            handling.await?;
            self.heard_at = Instant::now();
            consume_budget().await;
        }
    }

    async fn handle(&mut self, packet: Packet) -> Result {
        match packet {
            Packet::Publish(publish) => self.publish(publish).await?,
            Packet::Oversized(oversized) => self.refuse_oversized(oversized.0, &oversized.1).await?,
            Packet::Subscribe { id, subscription_id: 0, filters } => self.subscribe(id, filters).boxed().await?,
            Packet::Unsubscribe { id, filters } => {
                let existed: Vec<_> =
                    filters.iter().map(|filter| self.subscriptions.iter().any(|one| one.filter == *filter)).collect();
                self.unsubscribe(Some(&filters)).await;
                self.socket.out.unsubscribed(id, &existed);
            }
            Packet::Ack { kind: Ack::Acknowledged, id, has_failed } => self.confirm(id, has_failed),
            Packet::Ping => {
                self.socket.out.ping_response();
                self.login.note_contact();
            }
            _ => return Err(Reason::ProtocolError.because("the adapter has neither QoS 2 nor subscription ids")),
        }
        Ok(())
    }

    /// Sends acknowledgements and commands until a packet has arrived. Returns `None` at the end of the stream.
    fn poll_packet(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Packet>>> {
        loop {
            Claim::check_flags(self.claim.poll_signal(context)?)?;
            self.login.poll_allowed(context)?;
            let has_room = |own: &Self| own.paused_until.is_none() && own.uncommitted.len() < UNCOMMITTED_MAX;
            self.heard_at = if has_room(self) { self.heard_at } else { Instant::now() };
            let _ = self.poll_commits(context)?;
            let is_flushed = self.socket.poll_flush(context).is_ready() && !self.socket.stream.is_broken;
            if is_flushed {
                self.confirm(0, false);
            }
            let may_read = has_room(self) && self.socket.out.unsent_bytes() < UNSENT_BYTES_MAX;
            // Reading comes before sending, so that a device which has left gets no command.
            while may_read
                && self.socket.complete_len()?.is_none()
                && let Poll::Ready(is_open) = self.socket.poll_read(context)
            {
                if !is_open {
                    return Poll::Ready(Ok(None));
                }
                self.heard_at = Instant::now();
            }
            if !(self.poll_timer(context)? || (is_flushed && self.send_command(context))) {
                let packet = if may_read { self.socket.next_packet()? } else { None };
                return if packet.is_some() { Poll::Ready(Ok(packet)) } else { Poll::Pending };
            }
        }
    }

    /// Returns whether the timer has fired.
    fn poll_timer(&mut self, context: &mut Context<'_>) -> Result<bool> {
        let silent_at = self.heard_at + self.silence_max;
        let next = self
            .unconfirmed
            .iter()
            .map(|(.., deadline)| *deadline)
            .chain(self.paused_until)
            .fold(silent_at, Instant::min);
        let Some(now) = self.timer.poll_until(context, next, silent_at)? else { return Ok(false) };
        self.paused_until.take_if(|end| *end <= now);
        self.unconfirmed.retain(|(.., deadline)| now < *deadline);
        Ok(true)
    }

    pub(super) fn describe(&self) -> String {
        let name = self
            .login
            .client
            .login()
            .map_or("without a login".to_owned(), |(tenant, device)| format!("{device} of tenant {}", tenant.id));
        format!("the device {name} at {}", self.login.client.address)
    }

    async fn close(mut self: Box<Self>, mut result: Result) {
        self.unconfirmed.clear();
        if self.claim.is_lost() {
            // The device is on another broker, so applications must not hear that it has left.
            self.subscriptions.clear();
        }
        self.unsubscribe(None).await;
        while let Err(refusal) = poll_fn(|context| self.poll_commits(context)).await {
            result = result.and(Err(refusal));
        }
        self.socket.report_end(&self.describe(), self.login.client.address, result);
        // After a failure, the search for due sessions releases the claim.
        let _ = self.claim.release(None).await;
    }
}
