//! A client's stream as packets. An idle socket has no buffers.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use tidemark_server_gateway::{Buffered, ByteStream};
use tokio::time::{Instant, timeout};

use crate::{
    packet::{self, Encoder, Packet, Publish, Welcome},
    refusal::{Reason, Refusal, Result},
    services::Services,
};

/// The size of the names of all topic aliases.
const ALIAS_BYTES_MAX: usize = 128 << 10;
/// The part of an oversized PUBLISH that is kept, which is enough for the longest name and the packet id.
const HEAD_BYTES: usize = 66 << 10;
/// A client that has not logged in cannot use a higher limit for packets.
const CONNECT_BYTES_MAX: usize = 1 << 20;
/// A new socket shows an end that has already arrived only after the runtime has next asked the kernel.
const END_NOTICED_WITHIN: Duration = Duration::from_millis(20);
/// How long a client has to read the rest of a large message when its connection ends.
const LINGER: Duration = Duration::from_secs(1);

pub(crate) struct Socket {
    pub stream: Buffered,
    services: Arc<Services>,
    /// The bytes of an oversized PUBLISH that were removed from the input.
    skipped: usize,
    /// Whether the end of the stream was read.
    has_ended: bool,
    /// When the broker began to wait for CONNECT.
    opened: Instant,
    /// The name of the PUBLISH for which the connection ends.
    pub refused_name: Option<Box<str>>,
    pub packet_bytes_max: u32,
    /// Whether the connection outlasts a message that can never be accepted.
    pub drops_refused: bool,
    pub aliases_max: u16,
    /// The name of each alias from 1 on, or an empty one.
    aliases: Vec<String>,
    pub out: Encoder,
}

impl Socket {
    pub fn new(stream: Box<dyn ByteStream>, services: Arc<Services>) -> Self {
        Self {
            packet_bytes_max: services.config.packet_bytes_max,
            aliases: Vec::new(),
            drops_refused: services.options.drops_refused,
            aliases_max: services.config.aliases_max,
            skipped: 0,
            has_ended: false,
            opened: Instant::now(),
            refused_name: None,
            stream: Buffered::new(stream).within(services.large_packets.clone()),
            services,
            out: Encoder::default(),
        }
    }

    /// Returns the length of the next packet if all of it has arrived. Memory is taken only for bytes that have.
    pub fn complete_len(&mut self) -> Result<Option<usize>> {
        let Some(len) = packet::packet_len(&self.stream.input)? else { return Ok(None) };
        if len > self.packet_bytes_max as usize {
            if !(self.drops_refused && self.stream.input[0] >> 4 == 3) {
                self.refused_name = published_name(&self.stream.input);
                return Err(self.too_large(len));
            } else if (HEAD_BYTES..len - self.skipped).contains(&self.stream.input.len()) {
                self.skipped += self.stream.input.len() - HEAD_BYTES;
                self.stream.input.truncate(HEAD_BYTES);
            }
        }
        let len = len - self.skipped;
        Ok((len <= self.stream.input.len()).then_some(len))
    }

    /// Fails if the stream only seems to have ended.
    pub fn check_end(&self) -> Result {
        self.stream.crowded_out().map_or(Ok(()), |cause| Err(Reason::Busy.with(cause.to_string())))
    }

    fn too_large(&self, len: usize) -> Refusal {
        Reason::PacketTooLarge
            .with(format!("the packet has {len} bytes, and the limit is {}", self.packet_bytes_max))
            .into_final()
    }

    /// Returns the next packet after CONNECT if all of it has arrived.
    pub fn next_packet(&mut self) -> Result<Option<Packet>> {
        let Some(len) = self.complete_len()? else { return Ok(None) };
        let (bytes, len) = (self.take(len), len + std::mem::take(&mut self.skipped));
        let decoded = packet::decode(&bytes, &mut { self.out.version });
        Ok(Some(match decoded.inspect_err(|_| self.refused_name = published_name(&bytes))? {
            Packet::Publish(mut publish) => {
                self.resolve_alias(&mut publish)?;
                self.services.totals.received.add_message(&publish.payload);
                match len > self.packet_bytes_max as usize {
                    true => Packet::Oversized(Box::new((publish, self.too_large(len)))),
                    false => Packet::Publish(publish),
                }
            }
            Packet::Connect(_) => return Err(Reason::ProtocolError.because("the client has sent CONNECT twice")),
            packet => packet,
        }))
    }

    fn resolve_alias(&mut self, publish: &mut Publish) -> Result {
        let Some(alias) = publish.alias else { return Ok(()) };
        Reason::InvalidTopicAlias
            .unless((1..=self.aliases_max).contains(&alias), "the topic alias is 0 or above the broker's maximum")?;
        self.aliases.resize(self.aliases.len().max(alias.into()), String::new());
        let known = &mut self.aliases[usize::from(alias) - 1];
        if publish.name.is_empty() {
            publish.name.clone_from(known);
            return Reason::ProtocolError.unless(!known.is_empty(), "the topic alias has not been set");
        }
        *known = publish.name.clone();
        Reason::QuotaExceeded.unless(
            self.aliases.iter().map(String::len).sum::<usize>() <= ALIAS_BYTES_MAX,
            "the names of the topic aliases exceed 128 KiB",
        )
    }

    fn take(&mut self, len: usize) -> bytes::Bytes {
        self.services.totals.received.packets.add(1);
        self.stream.take(len)
    }

    /// Reads CONNECT, and adapts the output to it. Returns `None` if the client leaves first.
    pub async fn read_connect(&mut self) -> Result<Option<Box<packet::Connect>>> {
        while poll_fn(|context| self.poll_read(context)).await {
            match self.stream.input[0] {
                0x10 => {}
                0x16 => return Err(Reason::Malformed.because("the client uses TLS, but this port does not")),
                _ => return Err(Reason::ProtocolError.because("the first packet is not CONNECT")),
            }
            let announced = packet::packet_len(&self.stream.input)?.unwrap_or(0);
            let len = Reason::PacketTooLarge
                .unless(announced <= CONNECT_BYTES_MAX, "CONNECT has more than 1 MiB")
                .and_then(|()| self.complete_len())
                .inspect_err(|_| _ = packet::decode(&self.stream.input.split().freeze(), &mut self.out.version))?;
            if let Some(len) = len
                && let Packet::Connect(connect) = packet::decode(&self.take(len), &mut self.out.version)?
            {
                (self.out.packet_bytes_max, self.out.wants_reasons) =
                    (Some(connect.packet_bytes_max), connect.wants_reasons);
                return Ok(Some(connect));
            }
        }
        Ok(None)
    }

    /// Sends the output, and reads CONNACK. Returns `None` if the other broker leaves first.
    pub async fn read_welcome(&mut self) -> Result<Option<Welcome>> {
        poll_fn(|context| self.poll_flush(context)).await;
        while poll_fn(|context| self.poll_read(context)).await {
            Reason::ProtocolError
                .unless(self.stream.input[0] == 0x20, "the answer is not CONNACK; the port may need TLS")?;
            if let Some(len) = self.complete_len()? {
                return Welcome::decode(&self.take(len)).map(Some);
            }
        }
        Ok(None)
    }

    /// Reads some bytes. Returns false at the end of the stream.
    pub fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        if !self.has_ended {
            let len = ready!(self.stream.poll_read(context));
            self.services.totals.received.bytes.add(len);
            self.has_ended = len == 0;
        }
        Poll::Ready(!self.has_ended)
    }

    /// Whether the client may have given its login up. Either the broker has been away since the client connected, or the client
    /// has closed the connection without sending anything more.
    pub fn may_be_abandoned(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        self.was_held_up() || self.stream.input.is_empty() && self.poll_read(&mut context) == Poll::Ready(false)
    }

    /// Keeps a login from acting for a client that has left while the broker was away, and may have a newer session by now.
    /// A client that has published without waiting for a response loses only its will.
    pub async fn drop_late_login(&mut self, connect: &mut packet::Connect) -> Result {
        if !self.was_held_up() {
            return Ok(());
        }
        let reading =
            async { while self.stream.input.len() < HEAD_BYTES && poll_fn(|context| self.poll_read(context)).await {} };
        let _ = timeout(END_NOTICED_WITHIN, reading).await;
        if !self.has_ended {
            return Ok(());
        }
        connect.will = None;
        Reason::Unavailable.unless(has_publish(&self.stream.input), "the client has left while the broker was away")
    }

    fn was_held_up(&self) -> bool {
        self.services.cluster.broker.may_be_given_up_since(self.opened)
    }

    /// Sends the output, or discards it if the stream is broken.
    pub fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let sent = &self.services.totals.sent;
        while let Some(part) = self.out.earlier.last() {
            sent.bytes.add(ready!(self.stream.poll_send(context, part, self.out.unsent_bytes())));
            self.out.earlier.pop();
        }
        if self.out.count > 0 {
            sent.bytes.add(ready!(self.stream.poll_flush(context, &mut self.out.bytes)));
            let count = std::mem::take(&mut self.out.count);
            sent.packets.add(if self.stream.is_broken { 0 } else { count as usize });
        }
        Poll::Ready(())
    }

    /// Queues DISCONNECT and logs it, if the broker has ended the connection.
    pub fn report_end(&mut self, client: &dyn std::fmt::Display, address: std::net::IpAddr, result: Result) {
        if let Err(refusal) = result {
            self.out.disconnect(&refusal);
            self.refused_name
                .iter()
                .for_each(|name| self.services.refused_clients.note(client, address, name, &refusal));
            if refusal.reason != Reason::ShuttingDown {
                (self.services.protocol.closed)(1);
                let cause = self
                    .refused_name
                    .as_ref()
                    .map(|name| format!(" for a message to {:.200}", name.escape_debug().to_string()));
                self.services.warn(format_args!("{client} is disconnected{}: {refusal}", cause.unwrap_or_default()));
            }
        }
    }

    /// Sends the last packets.
    pub async fn close(mut self) {
        let _ = poll_fn(|context| Poll::Ready(self.poll_flush(context))).await;
        if !self.out.earlier.is_empty() && timeout(LINGER, poll_fn(|context| self.poll_flush(context))).await.is_err() {
            return;
        }
        self.stream.close(&mut self.out.bytes).await;
    }
}

/// Whether one of the packets in these bytes is a PUBLISH.
fn has_publish(mut bytes: &[u8]) -> bool {
    while let Ok(Some(len)) = packet::packet_len(bytes) {
        if published_name(bytes).is_some() {
            return true;
        }
        bytes = bytes.get(len..).unwrap_or_default();
    }
    false
}

/// Returns as much of the name as the bytes have, if they begin a PUBLISH.
fn published_name(bytes: &[u8]) -> Option<Box<str>> {
    let (_, rest) = bytes.split_first().filter(|(first, _)| *first >> 4 == 3)?;
    let body = &rest[rest.iter().position(|byte| byte & 0x80 == 0)? + 1..];
    let name = body
        .split_first_chunk()
        .map_or(&[][..], |(len, name)| &name[..name.len().min(u16::from_be_bytes(*len).into())]);
    Some(String::from_utf8_lossy(name).into())
}
