//! A small AMQP client with one session, on any stream. The simulation and the fuzzer use it too.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

pub use tidemark_amqp::value::{Field, Value, code};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

/// The error has the broker's sentence, or says what became of the connection.
pub type Result<T = ()> = std::result::Result<T, String>;
pub const ACCEPTED: Field<'_> = Field::Composite(code::ACCEPTED, &[]);
pub const RELEASED: Field<'_> = Field::Composite(code::RELEASED, &[]);
pub const FAILED: Field<'_> = Field::Composite(code::MODIFIED, &[Field::Bool(true)]);
/// The places of some properties.
pub const TO: usize = 2;
pub const SUBJECT: usize = 3;
pub const REPLY_TO: usize = 4;
pub const CORRELATION_ID: usize = 5;
pub const GROUP_ID: usize = 10;
const WINDOW: Field<'_> = Field::UInt(1 << 30);

/// Returns a message with a text, properties by their places, and application properties.
pub fn message(body: &str, properties: &[(usize, Field<'_>)], application: &[(&str, Field<'_>)]) -> Vec<u8> {
    let (mut fields, pairs): (_, Vec<_>) =
        ([Field::Null; 13], application.iter().flat_map(|(name, value)| [Field::String(name), *value]).collect());
    properties.iter().for_each(|(place, value)| fields[*place] = *value);
    [
        Field::Composite(code::PROPERTIES, &fields),
        Field::Described(code::APPLICATION, &Field::Map(&pairs)),
        Field::Described(code::VALUE, &Field::String(body)),
    ]
    .map(Field::to_vec)
    .concat()
}

pub fn with_ttl(ms: u32, message: &[u8]) -> Vec<u8> {
    [&Field::Composite(code::HEADER, &[Field::Null, Field::Null, Field::UInt(ms)]).to_vec(), message].concat()
}

pub fn text(body: &str) -> Vec<u8> {
    message(body, &[], &[])
}

/// Returns a source. An empty address asks for a dynamic node, and `durable` among the capabilities for a subscription.
pub fn source(address: &str, selector: &str, capabilities: &[&str]) -> Vec<u8> {
    let (mut fields, filter) =
        ([Field::Null; 11], [Field::Symbol("s"), Field::Described(code::SELECTOR, &Field::String(selector))]);
    (fields[0], fields[1], fields[4]) = (
        Field::String(address),
        Field::UInt(capabilities.contains(&"durable").into()),
        Field::Bool(address.is_empty()),
    );
    (fields[7], fields[10]) = (Field::Map(&filter), Field::Symbols(capabilities));
    Field::Composite(code::SOURCE, &fields).to_vec()
}

#[derive(Debug, Clone)]
pub struct Delivery {
    pub id: u32,
    pub bytes: Vec<u8>,
}

impl Delivery {
    pub fn section(&self, wanted: u64) -> Value<'_> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(|| Value::read(&mut rest))
            .find(|section| matches!(section, Value::Described(kind, _) if *kind == wanted))
            .unwrap_or_default()
            .inner()
    }

    pub fn body(&self) -> String {
        String::from_utf8(
            self.section(code::VALUE).bytes().or(self.section(code::DATA).bytes()).unwrap_or_default().to_vec(),
        )
        .unwrap()
    }

    pub fn property(&self, place: usize) -> Value<'_> {
        self.section(code::PROPERTIES).items().fields::<13>()[place]
    }

    /// Returns an application property, or an annotation of the delivery.
    pub fn get(&self, name: &str) -> Value<'_> {
        self.section(if name.starts_with("x-opt-") { code::DELIVERY_ANNOTATIONS } else { code::APPLICATION })
            .items()
            .get(name)
    }
}

pub fn bodies(deliveries: &[Delivery]) -> Vec<String> {
    deliveries.iter().map(Delivery::body).collect()
}

#[derive(Default)]
pub struct Link {
    /// The address that the broker has answered with.
    pub address: Option<String>,
    count: u32,
    /// A sender may go on up to this count.
    limit: u32,
    is_drained: bool,
}

pub struct Amqp<S> {
    stream: S,
    pub patience: Duration,
    /// The bytes that are sent before the next wait.
    pub out: Vec<u8>,
    input: Vec<u8>,
    pub links: Vec<Link>,
    next_id: u32,
    partial: Vec<u8>,
    deliveries: VecDeque<Delivery>,
    states: BTreeMap<u32, Vec<u8>>,
    coordinator: Option<u32>,
    /// Messages and outcomes join this transaction.
    transaction: Option<Vec<u8>>,
}

fn sentence(error: Value<'_>) -> String {
    error.items().fields::<2>().map(|part| part.text().unwrap_or("closed")).join(" ")
}

impl<S: AsyncRead + AsyncWrite + Unpin> Amqp<S> {
    /// Queues the login, `open` and `begin`.
    pub fn new(stream: S, user: &str, password: &str) -> Self {
        let (input, links, next_id, partial, deliveries, states, coordinator, transaction) = Default::default();
        let (out, patience) = (b"AMQP\x03\x01\0\0".to_vec(), Duration::from_secs(90));
        let mut own = Self {
            stream,
            patience,
            out,
            input,
            links,
            next_id,
            partial,
            deliveries,
            states,
            coordinator,
            transaction,
        };
        own.frame(
            code::SASL_INIT,
            &[Field::Symbol("PLAIN"), Field::Binary(format!("\0{user}\0{password}").as_bytes())],
        );
        own.out.extend(b"AMQP\0\x01\0\0");
        own.frame(code::OPEN, &[Field::String("test")]);
        own.frame(code::BEGIN, &[Field::Null, Field::UInt(0), WINDOW, WINDOW]);
        own
    }

    pub fn frame(&mut self, kind: u64, fields: &[Field<'_>]) {
        Field::Composite(kind, fields).write_frame(0, &[], &mut self.out);
    }

    pub async fn flush(&mut self) {
        let _ = timeout(self.patience, self.stream.write_all(&std::mem::take(&mut self.out))).await;
    }

    /// Reads frames until something is found. A detach and a close are errors.
    pub async fn until<T>(&mut self, mut find: impl FnMut(&mut Self) -> Option<T>) -> Result<T> {
        loop {
            if let Some(found) = find(self) {
                return Ok(found);
            }
            self.flush().await;
            match self.input.first_chunk().map(|len| if len == b"AMQP" { 8 } else { u32::from_be_bytes(*len) as usize })
            {
                Some(len) if len <= self.input.len() => {
                    let frame = self.input[8..len].to_vec();
                    self.input.drain(..len);
                    self.take(&frame)?;
                }
                _ => match timeout(self.patience, self.stream.read_buf(&mut self.input)).await {
                    Ok(Ok(1..)) => {}
                    other => return Err(format!("the connection has ended or is silent: {other:?}")),
                },
            }
        }
    }

    fn take(&mut self, mut frame: &[u8]) -> Result {
        let performative = Value::read(&mut frame).unwrap_or_default();
        let (kind, fields) = performative.composite::<9>().unwrap_or_default();
        let number = |place: usize| fields[place].number::<u32>().unwrap();
        match kind {
            code::SASL_OUTCOME if number(0) != 0 => return Err("the login is refused".to_owned()),
            code::CLOSE => return Err(sentence(fields[0])),
            code::DETACH => return Err(sentence(fields[2])),
            code::ATTACH => {
                let own = fields[5 + usize::from(fields[2].is_true())].composite();
                self.links[number(1) as usize].address =
                    own.map(|(_, [address])| address.text().unwrap_or_default().to_owned());
            }
            code::FLOW => {
                let link = &mut self.links[number(4) as usize];
                (link.limit, link.is_drained, link.count) =
                    (number(5) + number(6), fields[8].is_true(), link.count.max(number(5)));
            }
            code::DISPOSITION if fields[0].is_true() => {
                self.states.extend(
                    (number(1)..=number(2)).map(|id| (id, Field::copies::<5>(performative.items())[4].to_vec())),
                );
            }
            code::TRANSFER => {
                self.partial.extend_from_slice(frame);
                if !fields[5].is_true() {
                    self.links[number(0) as usize].count += 1;
                    self.deliveries.push_back(Delivery { id: number(1), bytes: std::mem::take(&mut self.partial) });
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the sentence with which the broker closes a link or the connection.
    pub async fn end(&mut self) -> String {
        self.until(|_| None::<()>).await.unwrap_err()
    }

    pub async fn close(mut self) {
        self.frame(code::CLOSE, &[]);
        self.end().await;
    }

    pub async fn attach(&mut self, receives: bool, terminus: Field<'_>) -> Result<u32> {
        let (handle, mut fields) = (self.links.len(), [Field::Null; 7]);
        (fields[0], fields[1], fields[2], fields[6 - usize::from(receives)]) =
            (Field::String("link"), Field::UInt(handle as u32), Field::Bool(receives), terminus);
        self.links.push(Link::default());
        self.frame(code::ATTACH, &fields);
        self.until(|own| own.links[handle].address.as_ref().map(|_| handle as u32)).await
    }

    pub async fn sender(&mut self, address: &str) -> Result<u32> {
        self.attach(false, Field::Composite(code::TARGET, &[Field::String(address)])).await
    }

    pub async fn receiver(&mut self, address: &str, credit: u32) -> Result<u32> {
        let link = self.attach(true, Field::Raw(&source(address, "", &[]))).await?;
        self.flow(link, credit, false).await;
        Ok(link)
    }

    pub async fn flow(&mut self, link: u32, credit: u32, drains: bool) {
        let (count, none) = (self.links[link as usize].count, Field::Null);
        self.frame(
            code::FLOW,
            &[
                none,
                WINDOW,
                Field::UInt(0),
                WINDOW,
                Field::UInt(link),
                Field::UInt(count),
                Field::UInt(credit),
                none,
                Field::Bool(drains),
            ],
        );
        self.flush().await;
    }

    /// Returns the messages that a link has now.
    pub async fn drain(&mut self, link: u32, credit: u32) -> Result<Vec<Delivery>> {
        self.flow(link, credit, true).await;
        self.until(|own| {
            std::mem::take(&mut own.links[link as usize].is_drained).then(|| own.deliveries.drain(..).collect())
        })
        .await
    }

    pub async fn receive(&mut self) -> Result<Delivery> {
        self.until(|own| own.deliveries.pop_front()).await
    }

    fn state(&self, outcome: Field<'_>) -> Vec<u8> {
        self.transaction.as_ref().map_or(outcome.to_vec(), |id| {
            Field::Composite(code::TRANSACTIONAL, &[Field::Binary(id), outcome]).to_vec()
        })
    }

    pub fn settle(&mut self, delivery: &Delivery, outcome: Field<'_>) {
        self.frame(
            code::DISPOSITION,
            &[
                Field::Bool(true),
                Field::UInt(delivery.id),
                Field::Null,
                Field::Bool(true),
                Field::Raw(&self.state(outcome)),
            ],
        );
    }

    /// Queues a message, and returns its delivery id.
    pub async fn start(&mut self, link: u32, message: &[u8]) -> Result<u32> {
        self.until(|own| {
            Some(&mut own.links[link as usize]).filter(|link| link.count < link.limit).map(|link| link.count += 1)
        })
        .await?;
        let (mut parts, state, none) = (message.chunks(60_000).peekable(), self.state(Field::Null), Field::Null);
        while let Some(part) = parts.next() {
            let fields = [
                Field::UInt(link),
                Field::UInt(self.next_id),
                Field::Binary(&[]),
                none,
                none,
                Field::Bool(parts.peek().is_some()),
                none,
                Field::Raw(&state),
            ];
            Field::Composite(code::TRANSFER, &fields).write_frame(0, part, &mut self.out);
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    /// Succeeds if a message is accepted. The error is otherwise `released`, `modified`, or the sentence of the rejection.
    pub async fn outcome(&mut self, id: u32) -> Result {
        let state = self.until(|own| own.states.remove(&id)).await?;
        match Value::read(&mut &state[..]).and_then(Value::composite).unwrap() {
            (code::DECLARED, [id]) => self.transaction = id.bytes().map(<[u8]>::to_vec),
            (code::ACCEPTED, _) => {}
            (code::REJECTED, [error]) => return Err(sentence(error)),
            (kind, _) => return Err(if kind == code::RELEASED { "released" } else { "modified" }.to_owned()),
        }
        Ok(())
    }

    pub async fn send(&mut self, link: u32, message: &[u8]) -> Result {
        let id = self.start(link, message).await?;
        self.outcome(id).await
    }

    pub async fn send_all(&mut self, address: &str, messages: impl IntoIterator<Item = Vec<u8>>) -> Result {
        let (link, first) = (self.sender(address).await?, self.next_id);
        for message in messages {
            self.start(link, &message).await?;
        }
        for id in first..self.next_id {
            self.outcome(id).await?;
        }
        Ok(())
    }

    pub async fn control(&mut self, kind: u64, fields: &[Field<'_>]) -> Result {
        let link = if let Some(link) = self.coordinator {
            link
        } else {
            self.attach(false, Field::Composite(code::COORDINATOR, &[])).await?
        };
        self.coordinator = Some(link);
        self.send(link, &Field::Described(code::VALUE, &Field::Composite(kind, fields)).to_vec()).await
    }

    /// Begins a transaction that accepts messages and sends them on.
    pub async fn begin_move(&mut self, deliveries: &[Delivery], to: u32) -> Result {
        self.control(code::DECLARE, &[]).await?;
        for delivery in deliveries {
            self.settle(delivery, ACCEPTED);
            self.start(to, &delivery.bytes).await?;
        }
        Ok(())
    }

    pub async fn discharge(&mut self, fails: bool) -> Result {
        let id = self.transaction.take().unwrap();
        self.control(code::DISCHARGE, &[Field::Binary(&id), Field::Bool(fails)]).await
    }

    /// Returns the bodies of a topic's committed records.
    pub async fn replay(&mut self, topic: &str) -> Result<Vec<String>> {
        let (link, mut all) = (self.receiver(&format!("{topic}?from=earliest"), 0).await?, Vec::new());
        loop {
            let next = self.drain(link, 1000).await?;
            next.iter().for_each(|delivery| self.settle(delivery, ACCEPTED));
            all.extend(bodies(&next));
            if next.is_empty() {
                return Ok(all);
            }
        }
    }
}
