//! The streams of one connection, and what each frame does to them. This module does no I/O.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Poll, Waker},
};

use bytes::{Buf, BytesMut};

use super::{
    frame::{DATA_BYTES_MAX, Frame, HEADER_BYTES},
    pacer::{Pacer, REPORTED_BYTES_MIN},
};

/// The stream that exists from the start.
pub(super) const FIRST: u32 = 0;
/// The most streams that each side may have opened.
pub(super) const STREAMS_MAX: usize = 256;
/// Services leave the other streams to the mirrors, and one service leaves some to the others.
const STREAMS_FOR_SERVICES: usize = 192;
const STREAMS_OF_SERVICE_MAX: usize = 100;
pub(super) const WINDOW_BYTES_INITIAL: usize = 64 << 10;
const WINDOW_BYTES_MAX: usize = 16 << 20;
/// The most by which all windows of a connection have grown.
const GROWTH_BYTES_MAX: usize = 48 << 20;
/// A window is what the stream's reader takes in this time.
const WINDOW_MS: usize = 4000;
const UNSENT_BYTES_MAX: usize = 64 << 10;
/// How long the last bytes of a dropped stream may wait before its reset. They may be the reason for the reset.
const LINGER_MS: u64 = 5000;
/// The limit on frames without data that wait for a peer which does not read.
const CONTROL_BYTES_MAX: usize = 256 << 10;

/// Which end of the connection this is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    /// It opens the odd streams.
    Edge,
    /// It opens the even streams.
    Core,
    /// There is only the first stream.
    Single,
}

/// The limit on bytes that have arrived and are not read yet, for all connections that share it.
#[derive(Debug)]
pub(crate) struct UnreadBudget {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// The number of connections that have such bytes.
    holders: AtomicUsize,
}

impl UnreadBudget {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, bytes: 0.into(), holders: 0.into() })
    }
}

#[derive(Debug, Default)]
struct Stream {
    /// The service for which this side has opened the stream.
    service: Option<String>,
    unread: BytesMut,
    unsent: BytesMut,
    /// What this side may still send, and what the other side may.
    credit: usize,
    their_credit: usize,
    window: usize,
    /// What was read since the last credit was given, and when that was.
    read: usize,
    credited_ms: u64,
    is_ending: bool,
    has_sent_end: bool,
    has_their_end: bool,
    is_reset: bool,
    /// When it was dropped with unsent bytes.
    dropped_ms: Option<u64>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Stream {
    fn new(now_ms: u64) -> Self {
        let window = WINDOW_BYTES_INITIAL;
        Self { credit: window, their_credit: window, window, credited_ms: now_ms, ..Self::default() }
    }

    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

/// Removes bytes from the front, and frees the memory of an empty buffer.
fn consume(buffer: &mut BytesMut, bytes: usize) {
    if bytes == buffer.len() { *buffer = BytesMut::new() } else { buffer.advance(bytes) }
}

/// The times are milliseconds since the connection began.
#[derive(Debug)]
pub(crate) struct State {
    side: Side,
    streams: BTreeMap<u32, Stream>,
    next_id: u32,
    /// The stream that has sent last. The streams take turns.
    last_sender: u32,
    /// The encoded frames without data, which are sent first.
    pub(super) control: Vec<u8>,
    pub(super) unaccepted: VecDeque<u32>,
    pub(super) pacer: Pacer,
    unreported: usize,
    unread: usize,
    budget: Arc<UnreadBudget>,
    pub(super) heard_ms: u64,
    /// When data was first sent after the last byte had arrived, and how long that may remain so.
    unanswered_since_ms: Option<u64>,
    pub(super) unanswered_ms_max: Option<u64>,
    /// The time between this side's heartbeats, if it is not the usual one.
    pub(super) heartbeat: Option<std::time::Duration>,
    /// The time between the other side's heartbeats, if it has announced one.
    pub(super) promised_heartbeat_ms: Option<u64>,
    /// When a core first received data after its last write.
    pub(super) owes_answer_since_ms: Option<u64>,
    pub(super) closure: Option<String>,
    /// No handle is left.
    pub(super) is_abandoned: bool,
}

impl State {
    pub fn new(side: Side, budget: Arc<UnreadBudget>) -> Self {
        Self {
            side,
            streams: BTreeMap::from([(FIRST, Stream::new(0))]),
            next_id: if side == Side::Edge { 1 } else { 2 },
            last_sender: FIRST,
            control: Vec::new(),
            unaccepted: VecDeque::new(),
            pacer: Pacer::default(),
            unreported: 0,
            unread: 0,
            budget,
            heard_ms: 0,
            unanswered_since_ms: None,
            unanswered_ms_max: None,
            heartbeat: None,
            promised_heartbeat_ms: None,
            owes_answer_since_ms: None,
            closure: None,
            is_abandoned: false,
        }
    }

    /// Counts the streams of the side that opens `id`.
    fn opened_like(&self, id: u32) -> usize {
        self.streams.keys().filter(|other| **other != FIRST && *other % 2 == id % 2).count()
    }

    /// Opens a stream for a service, or for a mirror.
    pub(super) fn open(&mut self, service: Option<&str>, now_ms: u64) -> io::Result<u32> {
        let limit = if service.is_some() { STREAMS_FOR_SERVICES } else { STREAMS_MAX };
        let alike = self.streams.values().filter(|stream| stream.service.as_deref() == service).count();
        if let Some(closure) = &self.closure {
            return Err(io::Error::other(closure.clone()));
        } else if let Some(service) = service.filter(|_| alike >= STREAMS_OF_SERVICE_MAX) {
            return Err(io::Error::other(format!("the service {service} has {alike} connections, which is the limit")));
        } else if self.opened_like(self.next_id) >= limit {
            return Err(io::Error::other(format!("the link has {limit} open streams, which is the limit")));
        }
        while self.next_id == FIRST || self.streams.contains_key(&self.next_id) {
            self.next_id = self.next_id.wrapping_add(2);
        }
        let id = self.next_id;
        self.next_id = id.wrapping_add(2);
        self.streams.insert(id, Stream { service: service.map(str::to_owned), ..Stream::new(now_ms) });
        Frame::Open(id).write(&mut self.control);
        Ok(id)
    }

    /// Applies the complete frames in `bytes`, and returns their length. After an error the connection must close.
    pub fn receive(&mut self, bytes: &[u8], now_ms: u64) -> Result<usize, &'static str> {
        self.heard_ms = now_ms;
        let mut rest = bytes;
        while let Some(frame) = Frame::take(&mut rest)? {
            self.apply(frame, now_ms)?;
        }
        self.unanswered_since_ms = self.pacer.awaits_report().then_some(now_ms);
        if self.unreported >= REPORTED_BYTES_MIN {
            Frame::Arrived { at_ms: now_ms as u32, bytes: std::mem::take(&mut self.unreported) as u32 }
                .write(&mut self.control);
        }
        let UnreadBudget { bytes_max, bytes: all, holders } = &*self.budget;
        if all.load(Relaxed) > *bytes_max && self.unread > bytes_max / holders.load(Relaxed).max(1) {
            self.discard();
            return Err("the links hold too many bytes that nobody reads, and this one has more than its share");
        } else if self.control.len() > CONTROL_BYTES_MAX {
            return Err("the other side does not read");
        }
        Ok(bytes.len() - rest.len())
    }

    fn apply(&mut self, frame: Frame<'_>, now_ms: u64) -> Result<(), &'static str> {
        let id = match frame {
            Frame::Arrived { at_ms, bytes } => return self.pacer.on_arrived(bytes, at_ms, now_ms),
            Frame::Open(id) => return self.accept(id, now_ms),
            Frame::Data(id, data) => {
                self.unreported += HEADER_BYTES + data.len();
                if self.side == Side::Core {
                    self.owes_answer_since_ms.get_or_insert(now_ms);
                }
                id
            }
            Frame::End(id) | Frame::Reset(id) | Frame::Credit(id, _) => id,
        };
        // The frame may have crossed a reset.
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        stream.wake();
        match frame {
            Frame::Data(_, data) => {
                let left = stream.their_credit.checked_sub(data.len()).filter(|_| !stream.has_their_end);
                stream.their_credit = left.ok_or("the other side sent more than a stream allows")?;
                if stream.dropped_ms.is_none() {
                    stream.unread.extend_from_slice(data);
                    self.set_unread(self.unread + data.len());
                }
            }
            Frame::End(_) => stream.has_their_end = true,
            Frame::Credit(_, bytes) => stream.credit = stream.credit.saturating_add(bytes as usize),
            _ => (stream.is_reset, stream.unsent) = (true, BytesMut::new()),
        }
        Ok(())
    }

    fn accept(&mut self, id: u32, now_ms: u64) -> Result<(), &'static str> {
        if self.side == Side::Single || id == FIRST || id % 2 == self.next_id % 2 || self.streams.contains_key(&id) {
            return Err("the other side opened a stream that it must not open");
        } else if self.opened_like(id) >= STREAMS_MAX {
            Frame::Reset(id).write(&mut self.control);
        } else {
            self.streams.insert(id, Stream::new(now_ms));
            self.unaccepted.push_back(id);
        }
        Ok(())
    }

    fn set_unread(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.unread, bytes);
        self.budget.bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
        self.budget.holders.fetch_add(usize::from(bytes > 0).wrapping_sub(usize::from(before > 0)), Relaxed);
    }

    /// Returns the frames for one write. It is small beside the window, because TLS delivers only whole records.
    pub fn transmit(&mut self, now_ms: u64) -> Vec<u8> {
        let mut out = std::mem::take(&mut self.control);
        let piece = (self.pacer.window(now_ms) / 8).clamp(REPORTED_BYTES_MIN, UNSENT_BYTES_MAX);
        let (room, mut sent) = (self.pacer.room(now_ms).min(piece), 0);
        while sent < room {
            let later = self.streams.range(self.last_sender..).filter(|(id, _)| **id != self.last_sender);
            let next = later.chain(&self.streams).find(|(_, stream)| stream.credit.min(stream.unsent.len()) > 0);
            let Some(id) = next.map(|(id, _)| *id) else { break };
            let Some(stream) = self.streams.get_mut(&id) else { break };
            let len = stream.unsent.len().min(stream.credit).min(piece).min(DATA_BYTES_MAX);
            Frame::Data(id, &stream.unsent[..len]).write(&mut out);
            consume(&mut stream.unsent, len);
            stream.credit -= len;
            stream.writer.take().into_iter().for_each(Waker::wake);
            (self.last_sender, sent) = (id, sent + HEADER_BYTES + len);
        }
        self.streams.retain(|id, stream| {
            let stays = stream.dropped_ms.is_none_or(|ms| !stream.unsent.is_empty() && now_ms < ms + LINGER_MS);
            if !stays && !stream.is_reset {
                Frame::Reset(*id).write(&mut out);
            }
            stays
        });
        if sent > 0 {
            self.pacer.on_sent(sent, now_ms);
            self.unanswered_since_ms.get_or_insert(now_ms);
        }
        out
    }

    /// Returns how much longer the other side may be silent, if it has a limit.
    pub(super) fn patience_ms(&self, now_ms: u64) -> Option<u64> {
        let limit = self.unanswered_ms_max?.max(4 * self.pacer.round_trip_ms);
        let heartbeat_due = self.heard_ms.saturating_add(self.promised_heartbeat_ms.unwrap_or(u64::MAX));
        Some((self.unanswered_since_ms.unwrap_or(now_ms).min(heartbeat_due) + limit).saturating_sub(now_ms))
    }

    /// Returns the error of a stream that can carry nothing more.
    fn breakage(&self, id: u32) -> Option<io::Error> {
        let is_reset = self.streams.get(&id).is_none_or(|stream| stream.is_reset);
        let why = self.closure.as_deref().or(is_reset.then_some("the other side closed the stream"))?;
        Some(io::Error::new(io::ErrorKind::ConnectionReset, why))
    }

    pub(super) fn read(
        &mut self,
        id: u32,
        into: &mut tokio::io::ReadBuf<'_>,
        waker: &Waker,
        now_ms: u64,
    ) -> Poll<io::Result<()>> {
        let breakage = self.breakage(id);
        let stream = self.streams.get_mut(&id).ok_or(io::ErrorKind::NotConnected)?;
        if stream.unread.is_empty() && !stream.has_their_end {
            stream.reader = Some(waker.clone());
            return breakage.map_or(Poll::Pending, |error| Poll::Ready(Err(error)));
        }
        let len = stream.unread.len().min(into.remaining());
        into.put_slice(&stream.unread[..len]);
        consume(&mut stream.unread, len);
        stream.read += len;
        if stream.read >= stream.window / 4 && breakage.is_none() {
            self.give_credit(id, now_ms);
        }
        self.set_unread(self.unread - len);
        Poll::Ready(Ok(()))
    }

    /// Adapts the window to the speed of the reader. A stream takes only a part of the growth that is left.
    fn give_credit(&mut self, id: u32, now_ms: u64) {
        let grown: usize = self.streams.values().map(|stream| stream.window - WINDOW_BYTES_INITIAL).sum();
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let read = std::mem::take(&mut stream.read);
        let took_ms = (now_ms - std::mem::replace(&mut stream.credited_ms, now_ms)).max(1) as usize;
        let growth = (read * 3).min(GROWTH_BYTES_MAX.saturating_sub(grown) / 4);
        let outstanding = stream.window - read;
        let wanted = (read.saturating_mul(WINDOW_MS) / took_ms).min(stream.window + growth).min(WINDOW_BYTES_MAX);
        stream.window = wanted.max(outstanding).max(WINDOW_BYTES_INITIAL);
        stream.their_credit += stream.window - outstanding;
        Frame::Credit(id, (stream.window - outstanding) as u32).write(&mut self.control);
    }

    pub(super) fn write(&mut self, id: u32, bytes: &[u8], waker: &Waker) -> Poll<io::Result<usize>> {
        self.breakage(id).map_or(Ok(()), Err)?;
        let stream = self.streams.get_mut(&id).filter(|stream| !stream.is_ending).ok_or(io::ErrorKind::BrokenPipe)?;
        if stream.unsent.len() >= UNSENT_BYTES_MAX {
            stream.writer = Some(waker.clone());
            return Poll::Pending;
        }
        let len = bytes.len().min(UNSENT_BYTES_MAX - stream.unsent.len());
        stream.unsent.extend_from_slice(&bytes[..len]);
        Poll::Ready(Ok(len))
    }

    /// Ends this direction after its last byte. The reader learns of a breakage, so it is no error here.
    pub(super) fn end(&mut self, id: u32, waker: &Waker) -> Poll<()> {
        let is_broken = self.breakage(id).is_some();
        let Some(stream) = self.streams.get_mut(&id).filter(|_| !is_broken) else { return Poll::Ready(()) };
        stream.is_ending = true;
        if !stream.unsent.is_empty() {
            stream.writer = Some(waker.clone());
            return Poll::Pending;
        }
        if !std::mem::replace(&mut stream.has_sent_end, true) {
            Frame::End(id).write(&mut self.control);
        }
        Poll::Ready(())
    }

    pub(super) fn remove(&mut self, id: u32, now_ms: u64) {
        let Some(mut stream) = self.streams.remove(&id) else { return };
        self.set_unread(self.unread - std::mem::take(&mut stream.unread).len());
        if !stream.unsent.is_empty() {
            self.streams.insert(id, Stream { dropped_ms: Some(now_ms), ..stream });
        } else if !(stream.is_reset || stream.has_sent_end && stream.has_their_end) {
            Frame::Reset(id).write(&mut self.control);
        }
    }

    /// Whether nothing more will be sent.
    pub(super) fn is_finished(&self) -> bool {
        self.is_abandoned && self.streams.values().all(|stream| stream.dropped_ms.is_none())
    }

    /// Keeps the first reason. What has arrived can still be read.
    pub(super) fn close(&mut self, reason: &str) {
        self.closure.get_or_insert_with(|| reason.to_owned());
        self.streams.values_mut().for_each(Stream::wake);
    }

    /// Drops what has arrived, before the connection is closed.
    pub(super) fn discard(&mut self) {
        for stream in self.streams.values_mut().filter(|stream| !stream.unread.is_empty()) {
            (stream.unread, stream.has_their_end) = (BytesMut::new(), false);
        }
        self.set_unread(0);
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.set_unread(0);
    }
}
