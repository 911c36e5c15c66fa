//! The request loop of one connection: reads frames, dispatches them, and writes the responses in order.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::{
    sync::watch,
    task::yield_now,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    close::Close,
    endpoint::{Channel, ClientEndpoint},
    frame::{Frame, FrameReader},
    login::{SaslExchange, Session, SessionCheck},
    response_queue::{QueuedResponse, ResponseQueue, State},
    serve::Net,
    writer::Writer,
};
use crate::{
    api::{ConnectionInfo, DispatchResult, HandlerAction, Part, Relay},
    liveness::Impairment,
    os::{budget::Budget, network::Stream},
};

pub(super) struct Connection {
    net: Arc<Net>,
    /// The memory budget for this connection's frames.
    budget: Budget,
    info: Arc<ConnectionInfo>,
    stream: Stream,
    reader: FrameReader,
    endpoint: Arc<ClientEndpoint>,
    session: Session,
    login_ended: Option<BoxFuture<'static, &'static str>>,
    /// A SaslHandshake request that waits until all earlier responses have been sent.
    reauthentication: Option<Bytes>,
    /// Where the bytes go once all responses have been sent, after OpenStream.
    relay: Option<Box<Relay>>,
    responses: ResponseQueue,
    writer: Writer,
    shutdown: watch::Receiver<bool>,
    /// Set when reading has stopped. The connection closes after the pending responses, or at the deadline.
    ending: Option<(Close, Instant)>,
    /// No request is read before this time, because the client exceeded a quota.
    muted_until: Option<Instant>,
    opened: Instant,
}

/// A client that has no other broker keeps a new connection this long, so that it can do its work between two.
const SENT_AWAY_AFTER: Duration = Duration::from_secs(1);
/// When the broker becomes impaired, requests that give up for that reason have this long to say so.
const LAST_RESPONSES_WITHIN: Duration = Duration::from_millis(100);

enum Event {
    ResponseReady(Result<(), Close>),
    Frame(Result<Option<Frame>, Close>),
    PeerClosed(Close),
    Shutdown,
    DrainedLongEnough,
}

/// Stops reading for the throttle time. A muted connection does not notice that its client has left, so the idle
/// timeout limits the time.
fn mute(muted_until: &mut Option<Instant>, throttle_ms: i32, net: &Net) {
    if let Ok(throttle_ms @ 1..) = u64::try_from(throttle_ms) {
        let until = Instant::now() + Duration::from_millis(throttle_ms).min(net.config.idle_max);
        *muted_until = Some(until).max(*muted_until);
    }
}

impl Connection {
    pub(super) fn new(
        net: Arc<Net>,
        budget: Budget,
        endpoint: Arc<ClientEndpoint>,
        channel: Channel,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        let Channel { info, stream, reader, session, ended } = channel;
        let (info, responses, writer) = (Arc::new(info), ResponseQueue::default(), Writer::default());
        Self {
            net,
            budget,
            info,
            stream,
            reader,
            endpoint,
            session,
            login_ended: ended,
            reauthentication: None,
            relay: None,
            responses,
            writer,
            shutdown,
            ending: None,
            muted_until: None,
            opened: Instant::now(),
        }
    }

    /// Serves the connection and returns the reason why it closed.
    pub(super) async fn run(mut self) -> Close {
        // Requests that wait for this disk or for other brokers would hold their clients until these time out. The clients inside
        // the brokers follow the view themselves, except those that wait for their own disk.
        let is_outside = self.info.listener.is_some();
        let is_in_the_way = move |cause| is_outside || cause == Impairment::Disk;
        let impaired =
            self.net.dispatcher.liveness().until_next(move |view| view.own.impairment.is_some_and(is_in_the_way));
        let sent_away = async {
            impaired.await;
            sleep(LAST_RESPONSES_WITHIN).await;
        };
        let login_ended = OptionFuture::from(self.login_ended.take());
        let close = tokio::select! {
            biased;
            Some(reason) = login_ended => Close::LoginEnded(reason),
            close = self.serve() => close,
            () = sent_away => Close::Impaired,
        };
        if let Close::Unreadable { file, position, .. } = &close {
            // Record the damage before the client retries, so that it gets a storage error and not another disconnect.
            self.net.dispatcher.cannot_read(&Part::File { file: file.clone(), position: *position, len: 1 });
        }
        self.stream.close();
        close
    }

    async fn serve(&mut self) -> Close {
        loop {
            if let Err(close) = self.write_unless_late().await {
                return close;
            }
            if self.responses.is_empty()
                && let Some((close, _)) = self.ending.take()
            {
                return close;
            }
            if let Err(close) = self.step().await {
                return close;
            }
            // A client that uses acks=0 may send so fast that this task would never yield otherwise.
            if self.responses.is_empty() {
                yield_now().await;
            }
        }
    }

    async fn reauthenticate(&mut self, handshake: Bytes) -> Result<(), Close> {
        let Self { net, endpoint, info, stream, reader, session, shutdown, .. } = self;
        let exchange = SaslExchange::new(net, endpoint, info, stream, reader).reauthenticate(handshake, session);
        tokio::select! {
            result = timeout(net.config.login_max, exchange) => result.unwrap_or(Err(Close::LoginTimeout)),
            _ = shutdown.changed() => Err(Close::Shutdown),
        }
    }

    /// Copies raw bytes. No login can be repeated among them, so they end with the session.
    async fn run_relay(&mut self, Relay { mut stream, withdrawn }: Relay) -> Close {
        let sasl = self.session.sasl.map(|(_, deadline)| deadline);
        let deadline = sasl.into_iter().chain(self.session.certificate_deadline).min();
        tokio::select! {
            () = tidemark_wire::splice(&mut self.stream, &mut stream) => Close::Peer,
            () = withdrawn => Close::Handler("the permission for the stream was withdrawn".into()),
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => Close::SessionExpired,
            _ = self.shutdown.changed() => Close::Shutdown,
        }
    }

    async fn step(&mut self) -> Result<(), Close> {
        if let Some(handshake) = self.reauthentication.take_if(|_| self.responses.is_empty()) {
            return Box::pin(self.reauthenticate(handshake)).await;
        }
        if let Some(relay) = self.relay.take_if(|_| self.responses.is_empty()) {
            return Err(Box::pin(self.run_relay(*relay)).await);
        }
        let Self { net, budget, stream, reader, responses, shutdown, ending, reauthentication, muted_until, .. } = self;
        let waits = !responses.is_empty();
        let is_pausing = reauthentication.is_some() || self.relay.is_some();
        let may_read = ending.is_none() && !is_pausing && responses.may_read(net.config.pipelined_max);
        let drain_deadline = ending.as_ref().map(|(_, deadline)| *deadline);
        let read = async {
            if may_read {
                if let Some(until) = *muted_until {
                    sleep_until(until).await;
                    *muted_until = None;
                    reader.touch();
                }
                Event::Frame(reader.next(stream, &net.config, budget).await)
            } else {
                Event::PeerClosed(reader.look_ahead(stream).await)
            }
        };
        let event = tokio::select! {
            biased;
            ready = responses.first_ready(), if waits => Event::ResponseReady(ready),
            event = read, if drain_deadline.is_none() => event,
            _ = shutdown.changed(), if drain_deadline.is_none() => Event::Shutdown,
            () = sleep_until(drain_deadline.unwrap_or_else(Instant::now)), if drain_deadline.is_some() => {
                Event::DrainedLongEnough
            }
        };
        match event {
            Event::ResponseReady(ready) => ready,
            Event::Frame(Ok(Some(frame))) => self.handle(frame),
            Event::Frame(Ok(None)) => self.send_progress_notice().await,
            Event::Frame(Err(close)) | Event::PeerClosed(close) => self.end(close),
            Event::Shutdown => self.end(Close::Shutdown),
            Event::DrainedLongEnough => Err(Close::Shutdown),
        }
    }

    /// Sends an empty frame, which tells a mirror that its request is still arriving.
    async fn send_progress_notice(&mut self) -> Result<(), Close> {
        let Self { net, stream, writer, .. } = self;
        writer.add(Part::Bytes(Bytes::from_static(&[0; 4])), stream, net.config.write_max).await?;
        writer.flush(stream, net.config.write_max).await
    }

    /// Stops reading. Pending Produce responses are still sent, because the peer may have closed only its sending side.
    /// A long poll is abandoned.
    fn end(&mut self, close: Close) -> Result<(), Close> {
        if !matches!(close, Close::Peer | Close::Shutdown | Close::SessionExpired) || self.responses.is_exclusive() {
            return Err(close);
        }
        self.ending = Some((close, Instant::now() + self.net.config.drain_max));
        Ok(())
    }

    fn handle(&mut self, frame: Frame) -> Result<(), Close> {
        self.net.metrics.bytes_in.add(frame.bytes.len() as u64);
        let since = Instant::now();
        if self.session.certificate_deadline.is_some_and(|deadline| since >= deadline)
            && !self.endpoint.reverify_certificate(&self.stream, &self.info, &mut self.session)
        {
            return self.end(Close::SessionExpired);
        }
        match self.session.check(&frame.bytes, since) {
            SessionCheck::Serve => {}
            SessionCheck::Expired => return self.end(Close::SessionExpired),
            SessionCheck::Reauthenticate => {
                self.reauthentication = Some(frame.bytes);
                return Ok(());
            }
        }
        let DispatchResult { header, action, api, throttle_ms } =
            self.net.dispatcher.dispatch(&self.info, frame.bytes.clone()).map_err(Close::Refused)?;
        let charge = if frame.charge.is_some() { self.reader.reuse(frame, &self.budget) } else { None };
        mute(&mut self.muted_until, throttle_ms, &self.net);
        let state = match action {
            HandlerAction::Ready(reply) => State::Ready(reply),
            HandlerAction::Pipelined(waiting) => State::Waiting { waiting, exclusive: false },
            HandlerAction::Exclusive(waiting) => State::Waiting { waiting, exclusive: true },
            HandlerAction::Relay(reply, relay) => {
                self.relay = Some(relay);
                State::Ready(reply)
            }
            HandlerAction::Silent => return Ok(()),
            HandlerAction::Close(why) => return Err(Close::Handler(why)),
        };
        self.responses.push(QueuedResponse { header, api, since, state, charge });
        Ok(())
    }

    /// Writes the ready responses, but does not let a slow reader delay a shutdown.
    async fn write_unless_late(&mut self) -> Result<(), Close> {
        let (mut shutdown, drain_max) = (self.shutdown.clone(), self.net.config.drain_max);
        let late = async {
            // A dropped sender also means shutdown.
            let _ = shutdown.wait_for(|shutdown| *shutdown).await;
            sleep(drain_max).await;
        };
        tokio::select! {
            biased;
            written = self.write_ready() => written,
            () = late => Err(Close::Shutdown),
        }
    }

    /// Writes the ready responses at the front of the queue.
    async fn write_ready(&mut self) -> Result<(), Close> {
        let Self { net, stream, writer, responses, reader, muted_until, ending, opened, .. } = self;
        let write_timeout = net.config.write_max;
        let mut wrote = false;
        while let Some((response, reply)) = responses.pop_ready().await? {
            if reply.parts.is_empty() {
                continue;
            }
            mute(muted_until, reply.throttle_ms, net);
            if reply.is_last && opened.elapsed() > SENT_AWAY_AFTER {
                ending.get_or_insert((Close::Impaired, Instant::now() + net.config.drain_max));
            }
            let body_len = reply.len();
            let head = response.header.frame(body_len).ok_or(Close::Handler("the response exceeds 2 GiB".into()))?;
            net.metrics.bytes_out.add((head.len() + body_len) as u64);
            writer.add(Part::Bytes(head), stream, write_timeout).await?;
            for part in reply.parts {
                writer.add(part, stream, write_timeout).await?;
            }
            net.dispatcher.answered(response.api, response.since.elapsed());
            wrote = true;
        }
        if wrote {
            writer.flush(stream, write_timeout).await?;
            reader.touch();
        }
        Ok(())
    }
}
