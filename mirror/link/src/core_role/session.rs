//! The link of one edge after its admission: the notices, the reports, and the streams that the edge opens.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tidemark_client::wire::edge::{DOWN_PREFIX, DOWN_TO_ALL_PREFIX};
use tidemark_system::Mutex;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::{Notify, watch},
    time::{Instant, sleep},
};

use super::{
    Core,
    certificates::grant_for,
    presence::Presence,
    registry::{CoreKeys, DOCUMENT, EdgeRow, KEYS, OF_EDGE},
};
use crate::{
    error::{Result, printable, refused, temporary, within},
    host::{Caller, Wire},
    message::{
        Notice, Opened, Reply, Report, Request, SMALL_BYTES_MAX, ServiceRequest, answer, answer_packed, encode,
        receive, send,
    },
    mux::{Mux, Side},
    rows,
    settings::{Outcome, digest_of},
    site::{LOCAL_STEP_MAX, read_request},
};

/// How long an edge may take to show that it is alive when another process wants its place.
const PROBE_MAX: Duration = Duration::from_secs(10);
/// The shortest time between two notices or two reports, which limits what a busy core and a chatty edge cost.
const PAUSE: Duration = Duration::from_millis(250);
/// How often a quiet link checks whether it was replaced, and the age of its key.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Finding the links that a change concerns takes at most one part in this many of the time.
const TIME_SHARE: u32 = 50;

pub(super) struct Session {
    name: String,
    caller: Caller,
    pub mux: Mux,
    presence: Mutex<Presence>,
    /// The last number that the edge was asked to repeat, and the last that it has repeated.
    ping: watch::Sender<u64>,
    pong: watch::Sender<u64>,
    /// It is held while losses are recorded, which limits how often an edge changes the metadata.
    recording: tokio::sync::Mutex<()>,
    messages: tokio::sync::Mutex<()>,
    /// A hash of what the notice is made from, and the signal that it has changed.
    sources: AtomicU64,
    changed: Notify,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Core {
    /// Makes a connection the link of its edge.
    pub(super) fn begin(self: &Arc<Self>, wire: Wire, mut presence: Presence, caller: Caller) {
        let (name, silence_max) = (presence.hello.name.clone(), Duration::from_millis(presence.hello.timeout_ms));
        let (mux, first) = Mux::start(wire, Side::Core, silence_max, self.budget.clone());
        let mut sessions = self.sessions.lock();
        presence.serial = self.presence(&name).map_or(0, |last| last.serial) + 1;
        (presence.broker, presence.process) = (self.site.config.broker_id, self.site.process);
        (presence.is_connected, presence.seen_ms) = (true, self.site.now_ms());
        self.publish(&presence);
        tracing::info!(edge = name, address = presence.address, "the edge is connected");
        let (ping, pong, recording, sources, changed) = Default::default();
        let session = Arc::new(Session {
            name: name.clone(),
            caller,
            mux,
            presence: Mutex::new(presence),
            messages: Default::default(),
            ping,
            pong,
            recording,
            sources,
            changed,
        });
        if let Some(older) = sessions.insert(name, session.clone()) {
            older.mux.close("a newer link has replaced it");
        }
        let core = self.clone();
        self.site.spawn(async move {
            let (reader, writer) = tokio::io::split(first);
            let Err(error) = tokio::select! {
                biased;
                ended = core.serve_streams(&session) => ended,
                ended = core.send_notices(&session, writer) => ended,
                ended = core.read_reports(&session, reader) => ended,
            };
            core.end(&session, &error.message);
        });
    }

    pub(super) fn end(&self, session: &Arc<Session>, reason: &str) {
        session.mux.close(reason);
        let mut sessions = self.sessions.lock();
        if sessions.get(&session.name).is_some_and(|current| Arc::ptr_eq(current, session)) {
            sessions.remove(&session.name);
            tracing::info!(edge = session.name, reason, "the edge is disconnected");
            let mut presence = session.presence.lock();
            (presence.is_connected, presence.seen_ms) = (false, self.site.now_ms() - session.mux.silent_ms());
            self.publish(&presence);
        }
    }

    pub(super) fn session(&self, name: &str) -> Result<Arc<Session>> {
        self.sessions.lock().get(name).cloned().ok_or_else(|| temporary(format!("the edge {name} is offline")))
    }

    /// Reads the latest changes, and closes the links that they forbid.
    pub async fn refresh(&self) -> Result<()> {
        self.registry.catch_up().await?;
        for session in self.all_sessions() {
            if let Err(error) = self.row_of(&session) {
                self.end(&session, &error.message);
            }
        }
        Ok(())
    }

    /// Succeeds if the edge responds on the link that this broker holds.
    pub async fn probe_here(&self, name: &str, clone: Option<String>) -> Result<()> {
        let session = self.session(name)?;
        session.ping.send_modify(|ping| *ping += 1);
        let (ping, mut pong) = (*session.ping.borrow(), session.pong.subscribe());
        let response = async {
            tokio::select! {
                _ = pong.wait_for(|pong| *pong >= ping) => Ok(()),
                error = session.mux.closed() => Err(error),
            }
        };
        within(PROBE_MAX, name, response).await?;
        let mut presence = session.presence.lock();
        presence.clone = clone.or(presence.clone.take());
        self.publish(&presence);
        Ok(())
    }

    /// Returns the row of a session's edge, if that still allows the session.
    fn row_of(&self, session: &Session) -> Result<EdgeRow> {
        let row = EdgeRow::of(&self.registry.rows(), &session.name)?;
        match row.knows(&session.presence.lock().pin) {
            _ if row.is_revoked => Err(refused("it was revoked")),
            false => Err(refused("another key has replaced its key")),
            true => Ok(row),
        }
    }

    /// Returns the part of a notice that is the same for all edges.
    fn common_notice(&self) -> Notice {
        Notice {
            addresses: self.addresses(),
            ancestors: self.ancestors(),
            down: self.site.host.fingerprint(DOWN_TO_ALL_PREFIX),
            stops_copies: !self.site.host.continues_copies(),
            compresses: self.site.host.compresses(),
            carries_messages: true,
            is_replaceable: self.brokers().len() > 1,
            is_restored: self.site.host.has_unconfirmed_restore(),
            ..Notice::default()
        }
    }

    /// Adds what the metadata says about one edge.
    fn with_metadata_of(&self, name: &str, common: Notice) -> Notice {
        let host = &self.site.host;
        Notice {
            up: hash((host.fingerprint(&format!("{name}.")), host.limits(name))),
            down: host.fingerprint(&format!("{DOWN_PREFIX}{name}.")) ^ common.down,
            losses: host.acknowledgements(name),
            ..common
        }
    }

    fn notice(&self, session: &Session) -> Result<Notice> {
        let (row, name) = (self.row_of(session)?, &session.name);
        let rank = session.presence.lock().rank();
        let hello = session.presence.lock().hello.clone();
        if self.presence(name).is_some_and(|latest| latest.rank() > rank) {
            return Err(temporary("a newer link has replaced it"));
        }
        let keys = CoreKeys::of(&self.registry.rows());
        let grant = grant_for(&self.registry.rows(), name);
        let package = hello.is_managed.then(|| self.package(&hello).ok().map(|package| digest_of(&package)));
        Ok(Notice {
            grant,
            lacks_package: package == Some(None),
            core_pin: keys.newest()?.pin.clone(),
            renews: row.is_renewal_due(self.site.now_ms()),
            next_pin: row.next_pin,
            package: package.flatten(),
            ping: *session.ping.borrow(),
            ..self.with_metadata_of(name, self.common_notice())
        })
    }

    /// Wakes the links whose notices a change may concern, and never returns. Most changes concern one edge or none.
    pub(super) async fn watch_changes(&self) {
        let (mut registry, mut metadata) = (self.registry.subscribe(), self.site.host.changes());
        loop {
            tokio::select! {
                _ = registry.changed() => {}
                _ = metadata.changed() => {}
            }
            let (began, row) = (Instant::now(), |key: &str| self.registry.rows().get(key).cloned());
            let documents = hash(rows::range(&self.registry.rows(), DOCUMENT).collect::<Vec<_>>());
            let common = hash((row(KEYS), self.common_notice(), documents));
            let others =
                self.site.host.cluster().brokers.into_iter().filter(|broker| broker.id != self.site.config.broker_id);
            let fenced: Vec<_> = others.filter(|broker| !broker.is_up).map(|broker| broker.address).collect();
            self.fenced.send_if_modified(|known| std::mem::replace(known, fenced) != *known);
            for session in self.all_sessions() {
                let own = self.with_metadata_of(&session.name, Notice::default());
                let sources = hash((
                    common,
                    own,
                    row(&EdgeRow::key(&session.name)),
                    OF_EDGE.map(|prefix| row(&format!("{prefix}{}", session.name))),
                ));
                if session.sources.swap(sources, Ordering::Relaxed) != sources {
                    session.changed.notify_one();
                }
            }
            sleep((began.elapsed() * TIME_SHARE).clamp(PAUSE / 2, CHECK_INTERVAL)).await;
        }
    }

    async fn send_notices(&self, session: &Session, mut writer: WriteHalf<Wire>) -> Result<!> {
        let mut ping = session.ping.subscribe();
        let mut sent = Notice::default();
        let silence_max = Duration::from_millis(session.presence.lock().hello.timeout_ms);
        loop {
            let mut notice = self.notice(session)?;
            notice.heartbeat_ms = notice.is_replaceable.then(|| session.mux.beat_faster(silence_max));
            if notice != sent {
                // An edge that stopped reading would otherwise keep this task from noticing its revocation.
                let encoded = encode(&Notice { now_ms: self.site.now_ms(), ..notice.clone() });
                within(CHECK_INTERVAL, "the edge", send(&mut writer, encoded)).await?;
                sent = notice;
            }
            sleep(PAUSE).await;
            tokio::select! {
                () = session.changed.notified() => {}
                _ = ping.changed() => {}
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    async fn read_reports(&self, session: &Session, mut reader: ReadHalf<Wire>) -> Result<!> {
        loop {
            let Report { mut health, next_pin, pong, settings, refusals, links, now_ms: their_ms } =
                receive(&mut reader, SMALL_BYTES_MAX).await?;
            session.pong.send_replace(pong);
            health.problems.iter_mut().for_each(|problem| *problem = printable(problem));
            let (now_ms, row) = (self.site.now_ms(), self.row_of(session)?);
            let pin = {
                let mut presence = session.presence.lock();
                presence.settings = settings.map(Outcome::bounded);
                presence.refusals = refusals.iter().map(|kind| printable(kind)).collect();
                presence.hello.past.iter_mut().for_each(|past| past.links = links);
                (presence.health, presence.skew_ms, presence.seen_ms) =
                    (Some(health), Some(their_ms.saturating_sub(now_ms)), now_ms);
                self.publish(&presence);
                presence.pin.clone()
            };
            if row.is_renewal_due(now_ms)
                && next_pin != row.next_pin
                && next_pin.as_ref().is_some_and(|next| next.len() == pin.len())
            {
                let mut decide = |rows: &_| {
                    // Another edge may have taken the name meanwhile.
                    let own = Some(EdgeRow::of(rows, &session.name)?).filter(|row| row.pin.as_ref() == Some(&pin));
                    Ok(Vec::from_iter(own.map(|row| {
                        rows::put(EdgeRow::key(&session.name), &EdgeRow { next_pin: next_pin.clone(), ..row })
                    })))
                };
                rows::update(&self.registry, &mut decide).await?;
            }
            sleep(PAUSE).await;
        }
    }

    async fn serve_streams(self: &Arc<Self>, session: &Arc<Session>) -> Result<!> {
        loop {
            let (wire, core, session) = (session.mux.accept().await?, self.clone(), session.clone());
            self.site.spawn(async move {
                // A stream whose other end does not read would otherwise outlive its link.
                tokio::select! {
                    () = core.serve_stream(&session, wire) => {}
                    _ = session.mux.closed() => {}
                }
            });
        }
    }

    async fn serve_stream(
        &self,
        Session { name, messages, caller, recording, presence, .. }: &Session,
        mut wire: Wire,
    ) {
        let request = read_request(&mut wire).await;
        let (is_packed, hello) = (request.as_ref().is_ok_and(Request::is_packed), || presence.lock().hello.clone());
        let outcome = match request {
            Ok(Request::Kafka(address) | Request::PackedKafka(address)) => {
                let (connecting, mut fenced) =
                    (self.site.host.connect_broker(&address, caller, Vec::new()), self.fenced.subscribe());
                let connected = within(LOCAL_STEP_MAX, "the broker", async { Ok(Opened::of(connecting.await?)) });
                // A frozen broker closes no connection, and the edge's timeouts must be long enough for a slow link.
                return tokio::select! {
                    () = async { answer_packed(wire, connected.await, is_packed.then_some(true)).await } => {}
                    () = async { drop(fenced.wait_for(|fenced| fenced.contains(&address)).await) } => {}
                };
            }
            Ok(Request::Package) if hello().is_managed => {
                self.package(&hello()).map(|package| Opened::with(encode(&(digest_of(&package), package))))
            }
            Ok(Request::Sites(sites)) if hello().is_managed && hello().is_core => {
                let _recording = recording.lock().await;
                tokio::join!(Box::pin(self.take_sites(name, sites)), sleep(PAUSE / 5))
                    .0
                    .map(|()| Opened::with(Vec::new()))
            }
            Ok(Request::Certificate(public_key)) => {
                let _recording = recording.lock().await;
                sleep(PAUSE).await;
                self.issue(name, &public_key, caller).map(|issued| Opened::with(encode(&issued)))
            }
            Ok(Request::Messages) => {
                // An edge has one such stream, so that the limits of a stream are those of the edge.
                if let Ok(_only) = messages.try_lock()
                    && send(&mut wire, encode(&Reply::default())).await.is_ok()
                {
                    self.site.host.carry_messages(wire, Some(self.follow_rights(name))).await;
                }
                return;
            }
            Ok(Request::TimeAndSecret) => self
                .site
                .sealer()
                .map(|sealer| Opened::with(encode(&(self.site.now_ms(), sealer.0.for_edge(name).expose())))),
            Ok(Request::Losses(losses)) => {
                let _recording = recording.lock().await;
                let (taken, ()) = tokio::join!(self.take_losses(name, losses), sleep(PAUSE));
                taken.map(|acknowledged| Opened::with(encode(&acknowledged)))
            }
            Ok(Request::Service(request)) => {
                match self.open_service(ServiceRequest { caller: Some(caller.clone()), ..request }, Some(name)).await {
                    Ok((opened, service)) => {
                        return tokio::select! {
                            () = answer(wire, Ok(opened)) => {}
                            () = self.withdrawal(&service, name) => {}
                        };
                    }
                    Err(error) => Err(error),
                }
            }
            Ok(_) => Err(refused("an edge must not send this request")),
            Err(error) => Err(error),
        };
        answer_packed(wire, outcome, is_packed.then_some(true)).await;
    }
}
