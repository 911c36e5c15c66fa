//! An MQTT client that sends exactly the packets that a test asks for. It shares no code with the broker.

use std::{
    io::{BufReader, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use tidemark_record::varint;

use crate::wait::TIMEOUT;

/// The first byte of PUBACK.
pub const PUBACK: u8 = 0x40;
/// The first byte of PUBREC.
pub const PUBREC: u8 = 0x50;
/// The first byte of PUBREL.
pub const PUBREL: u8 = 0x62;
/// The first byte of PUBCOMP.
pub const PUBCOMP: u8 = 0x70;
/// The flags of PUBLISH for QoS 1.
pub const QOS1: u8 = 2;
/// The flags of PUBLISH for QoS 2.
pub const QOS2: u8 = 4;
/// The flag of a retained message.
pub const RETAIN: u8 = 1;
/// The flag of a repeated message.
pub const DUP: u8 = 8;

/// Encodes a string.
pub fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

fn with_len(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    varint::write_u64(&mut out, bytes.len() as u64);
    [&out, bytes].concat()
}

/// Encodes a packet.
pub fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    [vec![first], with_len(&parts.concat())].concat()
}

/// A CONNECT packet. The default is a clean session of MQTT 5.
#[derive(Debug, Clone, Copy, Default)]
pub struct Connect<'a> {
    /// The client id.
    pub id: &'a str,
    /// Whether to use MQTT 3.1.1.
    pub is_v3: bool,
    /// With an expiry, an earlier session continues.
    pub expiry_s: u32,
    /// The keep alive.
    pub keep_alive_s: u16,
    /// Further properties.
    pub properties: &'a [u8],
    /// The topic of a will at QoS 1, whose payload is the client id, and its delay.
    pub will: Option<(&'a str, u32)>,
    /// Whether the will is retained.
    pub retains_will: bool,
    /// The user name and the password.
    pub login: Option<(&'a str, &'a str)>,
}

impl<'a> Connect<'a> {
    /// Continues a session that lasts for an hour.
    pub fn persistent(id: &'a str) -> Self {
        Self { id, expiry_s: 3600, ..Self::default() }
    }

    /// Logs in.
    pub fn user(name: &'a str, password: &'a str) -> Self {
        Self { login: Some((name, password)), ..Self::default() }
    }

    /// Encodes the packet.
    pub fn encode(&self) -> Vec<u8> {
        let properties = |id, number: u32, more| {
            if self.is_v3 { Vec::new() } else { with_len(&[&[id][..], &number.to_be_bytes(), more].concat()) }
        };
        let flags = u8::from(self.expiry_s == 0) << 1
            | self.will.map_or(0, |_| 0x0C | u8::from(self.retains_will) << 5)
            | self.login.map_or(0, |_| 0xC0);
        let mut payload = vec![properties(0x11, self.expiry_s, self.properties), text(self.id)];
        payload.extend(
            self.will
                .into_iter()
                .flat_map(|(topic, delay_s)| [properties(0x18, delay_s, &[]), text(topic), text(self.id)]),
        );
        payload.extend(self.login.into_iter().flat_map(|(user, password)| [text(user), text(password)]));
        packet(
            0x10,
            &[&text("MQTT"), &[5 - u8::from(self.is_v3), flags], &self.keep_alive_s.to_be_bytes(), &payload.concat()],
        )
    }

    /// Connects.
    ///
    /// # Errors
    /// Returns the reason code of CONNACK, if one has arrived.
    pub fn try_to(&self, address: SocketAddr) -> Result<Mqtt, Option<u8>> {
        let mut client = Mqtt { is_v3: self.is_v3, ..Mqtt::open(address).ok_or(None)? };
        client.send(&self.encode());
        let (first, body) = client.read().ok_or(None)?;
        assert_eq!(first, 0x20);
        if body[1] == 0 { Ok(Mqtt { has_session: body[0] == 1, ..client }) } else { Err(Some(body[1])) }
    }

    /// Connects, which must succeed.
    #[track_caller]
    pub fn to(&self, address: SocketAddr) -> Mqtt {
        self.try_to(address).expect("CONNACK")
    }
}

/// A PUBLISH packet.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Message {
    /// The low bits of the first byte.
    pub flags: u8,
    /// The packet id.
    pub id: u16,
    /// The topic.
    pub topic: String,
    /// The encoded properties.
    pub properties: Vec<u8>,
    /// The payload.
    pub payload: String,
}

impl Message {
    /// Creates a message with the packet id 1.
    pub fn new(flags: u8, topic: &str, payload: &str) -> Self {
        Self { flags, id: 1, topic: topic.to_owned(), properties: Vec::new(), payload: payload.to_owned() }
    }

    /// Decodes a packet if it is PUBLISH.
    pub fn decode((first, body): &(u8, Vec<u8>), is_v3: bool) -> Option<Self> {
        let (len, rest) = body.split_first_chunk().filter(|_| first >> 4 == 3)?;
        let (topic, rest) = rest.split_at(u16::from_be_bytes(*len).into());
        let (id, mut rest) = if first & 6 == 0 { (&[0; 2], rest) } else { rest.split_first_chunk()? };
        let len = if is_v3 { 0 } else { varint::read_u32(&mut rest)? as usize };
        let [topic, payload] = [topic, &rest[len..]].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        Some(Self { flags: first & 15, id: u16::from_be_bytes(*id), topic, properties: rest[..len].to_vec(), payload })
    }

    /// Encodes the packet.
    pub fn encode(&self, is_v3: bool) -> Vec<u8> {
        let id = &self.id.to_be_bytes()[..if self.flags & 6 == 0 { 0 } else { 2 }];
        let properties = if is_v3 { Vec::new() } else { with_len(&self.properties) };
        packet(0x30 | self.flags, &[&text(&self.topic), id, &properties, self.payload.as_bytes()])
    }
}

/// A connection. Dropping it sends no DISCONNECT.
#[derive(Debug)]
pub struct Mqtt {
    stream: BufReader<TcpStream>,
    is_v3: bool,
    /// Session Present.
    pub has_session: bool,
}

impl Mqtt {
    /// Opens a connection without CONNECT.
    pub fn open(address: SocketAddr) -> Option<Self> {
        let stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).and(stream.set_nodelay(true)).ok()?;
        Some(Self { stream: BufReader::new(stream), is_v3: false, has_session: false })
    }

    /// Returns the socket.
    pub fn into_stream(self) -> TcpStream {
        self.stream.into_inner()
    }

    /// Sends bytes. The next read shows a failure.
    pub fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.get_mut().write_all(bytes);
    }

    /// Sends one of the four acknowledgements.
    pub fn ack(&mut self, first: u8, id: u16) {
        self.send(&packet(first, &[&id.to_be_bytes()]));
    }

    /// Whether a read would return within this time.
    pub fn has_input(&mut self, wait: Duration) -> bool {
        let socket = self.stream.get_ref();
        socket.set_read_timeout(Some(wait)).unwrap();
        let is_silent = self.stream.buffer().is_empty()
            && socket.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        !is_silent
    }

    fn bytes(&mut self, len: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; len];
        let read = self.stream.read_exact(&mut bytes);
        assert!(!read.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "no packet has arrived");
        read.ok().map(|()| bytes)
    }

    /// Returns the first byte and the body of the next packet, or `None` at the end of the connection.
    pub fn read(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = self.bytes(2)?;
        while head[head.len() - 1] >= 0x80 {
            head.extend(self.bytes(1)?);
        }
        Some((head[0], self.bytes(varint::read_u32(&mut &head[1..])? as usize)?))
    }

    /// Reads a packet that must have this type, and returns the byte after its id, or 0.
    #[track_caller]
    pub fn expect(&mut self, wanted: u8) -> u8 {
        let (first, body) = self.read().expect("the connection is open");
        assert_eq!(first, wanted, "{}", body.escape_ascii());
        body.get(2).copied().unwrap_or(0)
    }

    /// Reads to the end of the connection, and returns the reason code of DISCONNECT if there was one.
    pub fn end(mut self) -> Option<u8> {
        std::iter::from_fn(|| self.read()).last().filter(|(first, _)| *first == 0xE0).map(|(_, body)| body[0])
    }

    /// Leaves in the normal way, and waits until the broker has closed the connection.
    pub fn disconnect(mut self) {
        self.send(&[0xE0, 0]);
        self.end();
    }

    /// Publishes, and returns the reason code of PUBACK or PUBREC, or `None` if the connection ends.
    pub fn try_publish(&mut self, message: &Message) -> Option<u8> {
        self.send(&message.encode(self.is_v3));
        self.read()
            .filter(|(first, _)| [PUBACK, PUBREC].contains(first))
            .map(|(_, body)| body.get(2).copied().unwrap_or(0))
    }

    /// Publishes at QoS 1, which must succeed.
    #[track_caller]
    pub fn publish(&mut self, topic: &str, payload: &str) {
        assert_eq!(self.try_publish(&Message::new(QOS1, topic, payload)), Some(0));
    }

    /// Returns the reason code of SUBACK, which must be the next packet, or `None` if the connection ends.
    pub fn try_subscribe(&mut self, filter: &str, options: u8) -> Option<u8> {
        self.send(&packet(0x82, &[&[0, 1, 0][..3 - usize::from(self.is_v3)], &text(filter), &[options]]));
        self.read().filter(|(first, _)| *first == 0x90)?.1.pop()
    }

    /// Subscribes, which must succeed.
    #[track_caller]
    #[must_use]
    pub fn subscribed(mut self, filter: &str, options: u8) -> Self {
        assert_eq!(self.try_subscribe(filter, options), Some(options & 3), "{filter}");
        self
    }

    /// Reads a message without acknowledging it.
    #[track_caller]
    pub fn peek(&mut self) -> Message {
        let packet = self.read().expect("the connection is open");
        Message::decode(&packet, self.is_v3)
            .unwrap_or_else(|| panic!("{:x} {} is no PUBLISH", packet.0, packet.1.escape_ascii()))
    }

    /// Reads a message, and acknowledges it if it has QoS 1.
    #[track_caller]
    pub fn receive(&mut self) -> Message {
        let message = self.peek();
        if message.flags & QOS1 != 0 {
            self.ack(PUBACK, message.id);
        }
        message
    }

    /// Asserts the payloads of the next messages, which are separated by spaces.
    #[track_caller]
    pub fn gets(&mut self, payloads: &str) {
        for payload in payloads.split(' ') {
            assert_eq!(self.receive().payload, payload, "in {payloads}");
        }
    }
}
