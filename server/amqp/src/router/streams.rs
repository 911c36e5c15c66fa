//! The streams to the other brokers of the site, to its core, and to its edges.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{BoxStream, FuturesUnordered},
};
use tidemark_client::wire::edge::ServiceRights;
use tidemark_server_gateway::ByteStream;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf},
    sync::{Semaphore, mpsc},
    time::{Instant, sleep, timeout},
};

use super::{
    Frame, Router,
    dispatch::{Arrival, UNSETTLED_MAX},
    frame::MESSAGE_BYTES_MAX,
    lag::Lag,
    table::{Neighbour, Role},
};
use crate::fault::Outcome;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// After a longer delay, a broker checks that the other clock has not stood still.
const LATE_MS: i64 = 1000;
const WRITE_BYTES: usize = 64 << 10;

type Stream = Box<dyn ByteStream>;
type Rights = BoxStream<'static, BTreeMap<String, ServiceRights>>;
type Answer = BoxFuture<'static, Frame>;

/// Removes a neighbour when its stream ends. The results of its unsettled messages are unknown then.
struct Listed<'a>(&'a Router, u64);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        let mut table = self.0.table.lock();
        table.listeners.retain(|id| *id != self.1);
        if table.neighbours.remove(&self.1).is_some_and(|neighbour| neighbour.names > 0) {
            table.announce_all(|_, entry| entry.remote.remove(&self.1).is_some());
        }
    }
}

impl Router {
    /// Keeps a stream to each other broker of the site. `incoming` has those that they open. This never returns.
    pub fn run(self: Arc<Self>, mut incoming: BoxStream<'static, Stream>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut tasks = FuturesUnordered::new();
            tasks.push(
                async {
                    self.until_active().await;
                    futures_util::future::join(self.sweep(), self.dial_peers()).boxed().await;
                }
                .boxed(),
            );
            loop {
                tokio::select! {
                    biased;
                    Some(stream) = incoming.next() => tasks.push(self.accept_peer(stream).boxed()),
                    _ = tasks.next() => {}
                }
            }
        })
    }

    /// The broker with the lower id opens the stream that both use. The other opens one without frames, which activates it.
    async fn accept_peer(self: &Arc<Self>, mut stream: Stream) {
        self.activate();
        if let Ok(Ok(peer)) = timeout(CONNECT_WITHIN, stream.read_i32()).await {
            self.serve_peer(peer, stream, peer < self.broker.id()).await;
        }
    }

    async fn dial_peers(self: &Arc<Self>) {
        let (mut changes, mut dialed, mut streams) = (self.broker.changes(), Vec::new(), FuturesUnordered::new());
        loop {
            for peer in self.broker.peers() {
                if !dialed.contains(&peer) {
                    dialed.push(peer);
                    streams.push(self.dial(peer).then(move |_| sleep(RETRY_AFTER).map(move |()| peer)));
                }
            }
            tokio::select! {
                biased;
                Some(ended) = streams.next() => dialed.retain(|peer| *peer != ended),
                Ok(()) = changes.changed() => {}
                else => pending().await,
            }
        }
    }

    async fn dial(self: &Arc<Self>, peer: i32) -> Option<()> {
        let mut stream = timeout(CONNECT_WITHIN, self.broker.connect_router(peer)).await.ok()??;
        stream.write_i32(self.broker.id()).await.and(stream.flush().await).ok()?;
        self.serve_peer(peer, stream, self.broker.id() < peer).await;
        Some(())
    }

    async fn serve_peer(self: &Arc<Self>, peer: i32, mut stream: Stream, has_frames: bool) {
        let mut changes = self.broker.changes();
        tokio::select! {
            biased;
            // A broker that hangs closes no connection.
            () = async { while self.broker.is_up(peer) && self.broker.is_up(self.broker.id()) && changes.changed().await.is_ok() {} } => {}
            () = async { if has_frames { self.serve(Role::Peer(peer), stream, None).await } else { drop(stream.read_u8().await) } } => {}
        }
    }

    /// Serves the stream of an edge link until it ends. At the core, `rights` has those of the edge whenever they change.
    pub async fn serve_site(self: Arc<Self>, stream: Stream, rights: Option<Rights>) {
        self.activate();
        self.until_active().await;
        self.serve(if rights.is_some() { Role::Child(BTreeMap::new()) } else { Role::Parent }, stream, rights).await;
    }

    async fn serve(self: &Arc<Self>, role: Role, stream: Stream, rights: Option<Rights>) {
        let ((reader, writer), (frames, to_send), (answers, to_await)) =
            (tokio::io::split(stream), mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let (opened, _) = (Instant::now(), frames.send(Frame::Clock { stamp_ms: 0, asked_ms: None }));
        let listed = {
            let (table, (told, unsettled, loads)) = (&mut *self.table.lock(), Default::default());
            table.last_id += 1;
            if rights.is_none() {
                // Without its sender, an earlier stream to the same neighbour ends.
                table
                    .neighbours
                    .values_mut()
                    .filter(|old| old.role == role)
                    .for_each(|old| old.frames = mpsc::unbounded_channel().0);
                table.listeners.push(table.last_id);
            }
            table
                .neighbours
                .insert(table.last_id, Neighbour { role, frames, opened, told, names: 0, unsettled, loads });
            if rights.is_none() {
                table.announce_all(|_, _| true);
            }
            Listed(self, table.last_id)
        };
        let (id, rights) = (listed.1, rights.unwrap_or_else(|| futures_util::stream::pending().boxed()));
        tokio::select! {
            biased;
            () = rights.for_each(|rights| async { self.table.lock().set_rights(id, rights) }) => {}
            _ = self.read(id, opened, reader, answers) => {}
            _ = write(writer, to_send, to_await) => {}
        }
    }

    async fn read(
        self: &Arc<Self>,
        from: u64,
        opened: Instant,
        reader: ReadHalf<Stream>,
        answers: mpsc::UnboundedSender<Answer>,
    ) -> Option<()> {
        let (mut reader, places, mut has_warned) =
            (BufReader::with_capacity(4096, reader), Arc::new(Semaphore::new(UNSETTLED_MAX + 2)), false);
        let (mut lag, mut is_asking, now_ms) = (Lag::default(), true, move || opened.elapsed().as_millis() as i64);
        // A neighbour that does not read its answers loses its stream.
        let answer = |frame: Answer| {
            let place = places.clone().try_acquire_owned().ok()?;
            answers.send(frame.inspect(move |_| drop(place)).boxed()).ok()
        };
        let tell_time = |asked_ms| answer(async move { Frame::Clock { stamp_ms: now_ms(), asked_ms } }.boxed());
        loop {
            let len = (reader.read_u32().await.ok()? as usize)
                .checked_sub(4)
                .filter(|len| *len <= MESSAGE_BYTES_MAX + 1024)?;
            let mut bytes = Vec::with_capacity(len.min(4096));
            (&mut reader).take(len as u64).read_to_end(&mut bytes).await.ok().filter(|read| *read == len)?;
            match Frame::decode(&bytes.into())? {
                Frame::Unknown => {}
                Frame::Outcome(id, outcome) => self.settled(&mut self.table.lock(), from, id, outcome),
                Frame::Name(name, reach) => {
                    let table = &mut *self.table.lock();
                    if !table.learn(from, &name, reach) && !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            name,
                            "further receivers of a site cannot be reached; a broker takes 10,000 names from each, and 500,000 from all"
                        );
                    }
                    self.resume(table, &name);
                }
                Frame::Clock { stamp_ms, asked_ms } => {
                    lag.of(stamp_ms, now_ms());
                    is_asking &= asked_ms.is_none();
                    if let Some(asked_ms) = asked_ms {
                        lag.correct(asked_ms, stamp_ms)
                    } else {
                        tell_time(Some(stamp_ms))?
                    }
                }
                Frame::Message { id, address, stamp_ms, mut terms, bytes } => {
                    let late_ms = lag.of(stamp_ms, now_ms());
                    if late_ms >= LATE_MS.min(terms.left_ms) && !std::mem::replace(&mut is_asking, true) {
                        tell_time(None)?;
                    }
                    let arrival = self.table.lock().neighbours.get(&from).map(|one| {
                        (terms.reach, terms.left_ms) =
                            (one.may_reach(&address, terms.reach), terms.left_ms.saturating_sub(late_ms));
                        Arrival { from, is_from_peer: matches!(one.role, Role::Peer(_)), terms }
                    })?;
                    let outcome = self
                        .pass_on(&address.into(), &bytes, 0, arrival)
                        .unwrap_or_else(|fault| async { Outcome::Rejected(fault) }.boxed());
                    answer(outcome.map(move |outcome| Frame::Outcome(id, outcome)).boxed())?;
                }
            }
        }
    }
}

async fn write(
    mut writer: WriteHalf<Stream>,
    mut frames: mpsc::UnboundedReceiver<Frame>,
    mut answers: mpsc::UnboundedReceiver<Answer>,
) -> Option<()> {
    let (mut awaited, mut out) = (FuturesUnordered::<Answer>::new(), Vec::new());
    loop {
        tokio::select! {
            biased;
            answer = answers.recv() => awaited.push(answer?),
            Some(frame) = awaited.next(), if out.len() < WRITE_BYTES => frame.write(&mut out),
            frame = frames.recv(), if out.len() < WRITE_BYTES => frame?.write(&mut out),
            () = async {}, if !out.is_empty() => writer.write_all(&std::mem::take(&mut out)).await.and(writer.flush().await).ok()?,
        }
    }
}
