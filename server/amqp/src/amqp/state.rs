//! An open connection: its sessions, the work that it waits for, and its end.

use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    task::{Context, Poll},
};

use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use tokio::time::Instant;

use super::{
    frame::{BYTES_MAX, Frame, required},
    incoming::Answer,
    session::{Link, Place, Role, Session, WINDOW},
};
use crate::{
    connection::{Connection, Wire},
    fault::{Fault, ILLEGAL, INTERNAL, LIMIT, Outcome, Result, UNAVAILABLE},
    links::Transaction,
    router::Registration,
    value::{Field, code},
};

pub(super) const CHANNEL_MAX: u16 = 255;

/// What has happened for a link.
pub(super) enum Event {
    /// A message of the client has its outcome.
    Answered(Answer, Outcome),
    /// A receiver's outcome for this delivery is committed.
    Confirmed(u32, Result<Outcome>),
    /// The search for the drain with this number has ended, and may have been the last.
    Searched(u32, bool),
}

pub(super) struct Amqp {
    pub wire: Wire,
    /// The largest frame that the client takes.
    pub frame_bytes_max: usize,
    pub sessions: BTreeMap<u16, Box<Session>>,
    pub links: BTreeMap<Place, Box<Link>>,
    /// The open transactions by their ids, each with the place of its coordinator.
    pub transactions: BTreeMap<u64, (Place, Box<Transaction>)>,
    pub events: FuturesUnordered<BoxFuture<'static, (Place, u64, Event)>>,
    pub last_serial: u64,
    /// The link that has sent last.
    pub turn: Place,
    /// The size of the messages that have partly arrived.
    pub partial_bytes: usize,
    /// The channel and the ids of the accepted messages whose disposition is not written yet.
    pub accepted: Option<(u16, u32, u32)>,
    container: Option<Registration>,
}

impl Amqp {
    pub fn new(wire: Wire, frame_bytes_max: usize, container: Option<Registration>) -> Box<Self> {
        let (sessions, links, transactions, events, last_serial, turn, partial_bytes, accepted) = Default::default();
        Box::new(Self {
            wire,
            frame_bytes_max,
            container,
            sessions,
            links,
            transactions,
            events,
            last_serial,
            turn,
            partial_bytes,
            accepted,
        })
    }

    pub async fn serve(mut self: Box<Self>) {
        let result = self.run().await;
        self.finish(result).boxed().await;
    }

    async fn finish(mut self: Box<Self>, result: Result<bool>) {
        self.write_accepted();
        let is_lost = result != Ok(true) && !self.wire.is_stopping;
        self.remove_links(0..=u16::MAX, is_lost).await;
        (self.container, self.events) = Default::default();
        self.send(0, code::CLOSE, &[Field::Raw(&result.as_ref().err().map(Fault::encode).unwrap_or_default())]);
        self.wire.close(result.as_ref().err()).await;
    }

    pub fn send(&mut self, channel: u16, kind: u64, fields: &[Field<'_>]) {
        Field::Composite(kind, fields).write_frame(channel, &[], &mut self.wire.out);
    }

    pub fn session(&mut self, channel: u16) -> Result<&mut Session> {
        self.sessions
            .get_mut(&channel)
            .map(|session| &mut **session)
            .ok_or_else(|| ILLEGAL.because("a frame names a channel without a session"))
    }

    pub fn link(&mut self, place: Place) -> Result<&mut Link> {
        self.links
            .get_mut(&place)
            .map(|link| &mut **link)
            .ok_or_else(|| ILLEGAL.because("a frame names a handle without a link"))
    }

    /// Ends what a link does now, and leaves it as detached.
    fn stop_link(&mut self, place: Place, is_lost: bool, deletes: bool) -> BoxFuture<'static, Result> {
        self.transactions.retain(|_, (coordinator, _)| *coordinator != place);
        if let Some((link, session)) = self.links.get_mut(&place).zip(self.sessions.get_mut(&place.0)) {
            link.node = None;
            session.sending.take_if(|handle| *handle == place.1);
            match std::mem::replace(&mut link.role, Role::Detached) {
                Role::Outgoing(outgoing) => {
                    let unsettled = session
                        .unsettled
                        .extract_if(.., |_, (handle, _)| *handle == place.1)
                        .inspect(|(id, _)| session.abandoned = session.abandoned.max(Some(*id)));
                    return outgoing.receiver.close(unsettled.map(|(_, (_, message))| message), is_lost, deletes);
                }
                Role::Incoming(incoming) => {
                    self.partial_bytes -= incoming.partial_len();
                    self.wire.stream.keep_parts(self.partial_bytes);
                }
                Role::Detached => {}
            }
        }
        async { Ok(()) }.boxed()
    }

    fn remove_links(&mut self, channels: RangeInclusive<u16>, is_lost: bool) -> impl Future<Output = ()> + use<> {
        let places: Vec<_> =
            self.links.range((*channels.start(), 0)..=(*channels.end(), u32::MAX)).map(|(place, _)| *place).collect();
        // A receiver must not get what the rollback releases.
        for place in &places {
            if let Ok(Link { role: Role::Outgoing(outgoing), .. }) = self.link(*place) {
                outgoing.receiver.set_credit(0);
            }
        }
        self.transactions.retain(|_, (coordinator, _)| !channels.contains(&coordinator.0));
        let stopped: Vec<_> = places.iter().map(|place| self.stop_link(*place, is_lost, false)).collect();
        self.links.retain(|place, _| !channels.contains(&place.0));
        join_all(stopped).map(drop)
    }

    /// Closes a link from the broker's side.
    pub fn fail_link(&mut self, place: Place, fault: &Fault) {
        self.write_accepted();
        self.wire.client.warn("the broker refuses or closes a link", fault);
        drop(self.stop_link(place, false, false));
        let fault = if fault.is(UNAVAILABLE) { &INTERNAL.because(fault) } else { fault };
        self.send(place.0, code::DETACH, &[Field::UInt(place.1), Field::Bool(true), Field::Raw(&fault.encode())]);
    }

    async fn await_commits(&mut self) -> Result {
        self.until(|own| own.wire.uncommitted_bytes == 0).await
    }

    async fn detach(&mut self, frame: &Frame<'_>) -> Result {
        let [handle, closed] = frame.fields.fields();
        let place = (frame.channel, required(handle)?);
        if let Role::Outgoing(outgoing) = &mut self.link(place)?.role {
            outgoing.receiver.set_credit(0);
        }
        self.await_commits().await?;
        if !matches!(self.link(place)?.role, Role::Detached) {
            let stopped = self.stop_link(place, false, closed.is_true());
            let error = self.during(stopped).await?.err().as_ref().map(Fault::encode).unwrap_or_default();
            self.send(
                place.0,
                code::DETACH,
                &[Field::UInt(place.1), Field::Bool(closed.is_true()), Field::Raw(&error)],
            );
        }
        self.links.remove(&place);
        Ok(())
    }

    fn begin(&mut self, &Frame { channel, fields, .. }: &Frame<'_>) -> Result {
        let [_, next_outgoing_id, window] = fields.fields();
        LIMIT.unless(channel <= CHANNEL_MAX, "a connection can have 256 sessions")?;
        ILLEGAL.unless(!self.sessions.contains_key(&channel), "the channel has a session already")?;
        let session = Session {
            next_incoming_id: required(next_outgoing_id)?,
            remote_window: required(window)?,
            ..Session::default()
        };
        self.sessions.insert(channel, session.into());
        self.send(
            channel,
            code::BEGIN,
            &[
                Field::UShort(channel),
                Field::UInt(0),
                Field::UInt(WINDOW),
                Field::UInt(WINDOW),
                Field::UInt(u16::MAX.into()),
            ],
        );
        Ok(())
    }

    async fn end(&mut self, channel: u16) -> Result {
        self.session(channel)?.remote_window = 0;
        self.await_commits().await?;
        let removed = self.remove_links(channel..=channel, false);
        self.during(removed).await?;
        self.sessions.remove(&channel);
        self.send(channel, code::END, &[]);
        Ok(())
    }
}

impl Connection for Amqp {
    const HEARTBEAT: &'static [u8] = &[0, 0, 0, 8, 2, 0, 0, 0];

    fn wire(&mut self) -> &mut Wire {
        &mut self.wire
    }

    fn has_frame(&mut self) -> Result<bool> {
        Ok(Frame::len(&self.wire.stream.input, BYTES_MAX)?.is_some())
    }

    async fn handle_frame(&mut self) -> Result<bool> {
        let bytes = self.wire.stream.take(Frame::len(&self.wire.stream.input, BYTES_MAX)?.unwrap_or(0));
        let frame = Frame::parse(&bytes)?;
        match frame.kind {
            0 => {}
            code::TRANSFER => self.transfer(&frame, &bytes).await?,
            code::DISPOSITION => self.disposition(&frame)?,
            code::FLOW => self.flow(&frame)?,
            code::BEGIN => self.begin(&frame)?,
            code::ATTACH => self.attach(&frame).boxed().await?,
            code::DETACH => self.detach(&frame).boxed().await?,
            code::END => self.end(frame.channel).boxed().await?,
            code::CLOSE => {
                self.sessions.values_mut().for_each(|session| session.remote_window = 0);
                return self.await_commits().await.map(|()| false);
            }
            _ => return Err(ILLEGAL.because("an open connection cannot have this kind of frame")),
        }
        Ok(true)
    }

    fn poll_work(&mut self, context: &mut Context<'_>, now: Instant, rechecks: bool) -> Result {
        while let Poll::Ready(Some((place, serial, event))) = self.events.poll_next_unpin(context) {
            let is_current = self.links.get(&place).is_some_and(|link| link.serial == serial);
            match event {
                Event::Answered(answer, outcome) => self.answer(is_current.then_some(place), &answer, outcome)?,
                Event::Confirmed(id, result) => self.confirm(is_current.then_some(place), id, result)?,
                Event::Searched(number, is_last) if is_current => self.searched(place, number, is_last),
                Event::Searched(..) => {}
            }
        }
        self.write_accepted();
        self.deliver(context, now, rechecks);
        Ok(())
    }
}
