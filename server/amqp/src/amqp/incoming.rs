//! The links on which a client sends: their credit, their messages, and the coordinator of transactions.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;

use super::{
    attach::NO_XA,
    frame::{Frame, required},
    session::{Link, Place, Role},
    state::{Amqp, Event},
};
use crate::{
    address::Address,
    connection::{Connection, PENDING_MAX, TRANSACTIONS_MAX},
    fault::{Fault, ILLEGAL, LIMIT, MALFORMED, NO_TRANSACTION, Outcome, Result, TOO_LARGE, UNAVAILABLE, UNSUPPORTED},
    links::{Sent, Transaction},
    message::Message,
    router::Registration,
    value::{Field, Value, code},
};

const CREDIT: u32 = 1000;
/// What a message that waits for its commit counts besides its bytes.
const OVERHEAD: usize = 1024;

#[derive(Clone)]
pub(super) enum Target {
    /// Without an address, each message has its own.
    Address(Option<Arc<Address>>),
    Coordinator,
}

pub(super) struct Incoming {
    target: Target,
    credit: u32,
    /// The messages without an outcome. Their credit returns with it.
    pending: u32,
    partial: Option<Box<Arriving>>,
    /// Keeps the address from being deleted as unused.
    _address_use: Option<Registration>,
}

#[derive(Default)]
struct Arriving {
    id: u32,
    is_settled: bool,
    is_durable: bool,
    transaction: Option<u64>,
    parts: Vec<u8>,
    /// Why the rest of the message is discarded.
    refusal: Option<Fault>,
}

/// What the outcome of a message needs.
pub(super) struct Answer {
    id: u32,
    is_settled: bool,
    /// Its part of the uncommitted bytes, which is 0 if it is not stored.
    weight: usize,
    is_message: bool,
}

impl Incoming {
    pub fn new(target: Target, address_use: Option<Registration>) -> Self {
        Self { target, credit: 0, pending: 0, partial: None, _address_use: address_use }
    }

    pub fn partial_len(&self) -> usize {
        self.partial.as_ref().map_or(0, |partial| partial.parts.len())
    }
}

/// An id that the broker has not made becomes 0, which no transaction has.
pub(super) fn transaction_id(id: Value<'_>) -> u64 {
    id.bytes().and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes)
}

pub(super) fn unknown_transaction() -> Fault {
    NO_TRANSACTION.because("this connection has no such transaction")
}

impl Amqp {
    pub fn message_bytes_max(&self) -> usize {
        let client = &self.wire.client;
        client
            .device
            .iter()
            .filter_map(|device| device.message_bytes_max())
            .fold(client.services.config.message_bytes_max, usize::min)
    }

    /// Renews a sender's credit when half of it is free again, or when it has asked.
    pub fn grant_credit(&mut self, place: Place, is_asked: bool) {
        if let Some((link, session)) = self.links.get_mut(&place).zip(self.sessions.get(&place.0))
            && let Link { role: Role::Incoming(own), delivery_count, .. } = &mut **link
            && (is_asked
                || own.credit + own.pending <= CREDIT / 2
                || (own.credit == 0 && own.pending < CREDIT - CREDIT / 10))
        {
            own.credit = CREDIT.saturating_sub(own.pending);
            session.write_flow(place.0, Some((place.1, *delivery_count, own.credit, false)), &mut self.wire.out);
        }
    }

    /// Takes a frame, and returns its message if that is complete.
    fn assemble(&mut self, place: Place, frame: &Frame<'_>) -> Result<Option<(Arriving, Target)>> {
        let ([_, id, _, format, settled, more, _, state, _, aborted], bytes_max) =
            (frame.fields.fields(), self.message_bytes_max());
        let Link { role: Role::Incoming(own), delivery_count, .. } = self.link(place)? else { return Ok(None) };
        let mut message = match own.partial.take() {
            Some(partial) => *partial,
            None => {
                // Some clients count their credit only after a message, so one more is tolerated.
                ILLEGAL.unless(own.pending <= CREDIT, "the client has sent messages without credit")?;
                (own.credit, own.pending, *delivery_count) =
                    (own.credit.saturating_sub(1), own.pending + 1, delivery_count.wrapping_add(1));
                let refusal = UNSUPPORTED
                    .unless(format.number().unwrap_or(0_u64) == 0, "the broker knows only the message format 0")
                    .err();
                Arriving {
                    id: required(id)?,
                    is_durable: Message::begins_as_durable(frame.payload),
                    refusal,
                    ..Arriving::default()
                }
            }
        };
        let (before, target) = (message.parts.len(), own.target.clone());
        message.is_settled |= settled.is_true();
        if let Some((code::TRANSACTIONAL, [id])) = state.composite() {
            message.transaction = Some(transaction_id(id));
        }
        if before + frame.payload.len() > bytes_max {
            message.refusal = Some(TOO_LARGE.because(format!(
                "the message has over {bytes_max} bytes; tidemark.amqp.message.bytes.max sets the limit"
            )));
        }
        if message.refusal.is_some() || aborted.is_true() {
            message.parts = Vec::new();
        } else if more.is_true() || before > 0 {
            message.parts.extend_from_slice(frame.payload);
        }
        let mut complete = None;
        match (aborted.is_true(), more.is_true()) {
            (true, _) => own.pending -= 1,
            (false, true) => own.partial = Some(message.into()),
            (false, false) => complete = Some((message, target)),
        }
        self.partial_bytes = own.partial_len() + self.partial_bytes - before;
        LIMIT.unless(
            self.partial_bytes <= 32 * bytes_max.min(1 << 20),
            "the client has begun too many large messages at once",
        )?;
        self.wire.stream.keep_parts(self.partial_bytes);
        Ok(complete)
    }

    pub async fn transfer(&mut self, frame: &Frame<'_>, whole: &Bytes) -> Result {
        let (place, session) =
            ((frame.channel, required(frame.fields.fields::<1>()[0])?), self.session(frame.channel)?);
        session.next_incoming_id = session.next_incoming_id.wrapping_add(1);
        let Some((Arriving { id, is_settled, is_durable, transaction, parts, refusal }, target)) =
            self.assemble(place, frame)?
        else {
            self.grant_credit(place, false);
            return Ok(());
        };
        let (bytes, client) =
            (if parts.is_empty() { whole.slice_ref(frame.payload) } else { parts.into() }, self.wire.client.clone());
        let refusal = refusal.or(LIMIT
            .unless(self.events.len() < PENDING_MAX, "10,000 messages of the connection wait for their outcomes")
            .err());
        let answer =
            Answer { id, is_settled, weight: OVERHEAD + bytes.len(), is_message: matches!(target, Target::Address(_)) };
        let sent = match (&target, transaction, refusal) {
            (Target::Address(target), Some(transaction), refusal) => {
                return self
                    .send_in(transaction, place, &answer, target.as_deref(), refusal.map_or(Ok(&bytes), Err))
                    .boxed()
                    .await;
            }
            (_, _, Some(fault)) => Sent::refused(fault),
            (Target::Address(target), ..) => self.during(client.send(target.as_deref(), &bytes, is_settled)).await?,
            (Target::Coordinator, ..) => match self.control(place, &answer, &bytes).transpose() {
                Some(sent) => sent.unwrap_or_else(Sent::refused),
                None => return Ok(()),
            },
        };
        let sent = match target {
            // A JMS sender waits only for the outcome of a durable message.
            Target::Address(address) if (is_settled || !is_durable) && client.device.is_none() => {
                sent.unawaited(&client, address)
            }
            _ => sent,
        };
        let (answer, serial) =
            (Answer { weight: if sent.is_stored { answer.weight } else { 0 }, ..answer }, self.link(place)?.serial);
        self.wire.uncommitted_bytes += answer.weight;
        self.events.push(sent.outcome.map(move |outcome| (place, serial, Event::Answered(answer, outcome))).boxed());
        Ok(())
    }

    async fn send_in(
        &mut self,
        id: u64,
        place: Place,
        answer: &Answer,
        target: Option<&Address>,
        bytes: Result<&Bytes>,
    ) -> Result {
        // A slice would keep all that was read with it until the commit.
        let (client, bytes) = (self.wire.client.clone(), bytes.map(|bytes| Bytes::copy_from_slice(bytes)));
        let len = bytes.as_ref().map_or(0, Bytes::len);
        self.transactions.get(&id).ok_or_else(unknown_transaction)?;
        let prepared = self.during(async { client.prepare(target, &bytes?).await }).await?;
        let added = self.transactions.get_mut(&id).ok_or_else(unknown_transaction)?.1.send(prepared, len);
        let outcome = added.map_or_else(Outcome::Rejected, |()| Outcome::Accepted).encode();
        self.conclude(
            place,
            answer,
            Some(Field::Composite(code::TRANSACTIONAL, &[Field::Binary(&id.to_be_bytes()), Field::Raw(&outcome)])),
        );
        Ok(())
    }

    /// Handles a message to the coordinator, and returns the work that its answer waits for.
    fn control(&mut self, place: Place, answer: &Answer, bytes: &[u8]) -> Result<Option<Sent>> {
        match Message::parse(bytes)?.body.composite() {
            Some((code::DECLARE, [global_id, _])) => {
                UNSUPPORTED
                    .unless(global_id == Value::Null, NO_XA)
                    .inspect_err(|fault| self.wire.client.warn("the broker refuses a transaction", fault))?;
                LIMIT.unless(
                    self.transactions.len() < TRANSACTIONS_MAX,
                    "a connection can have 512 open transactions",
                )?;
                self.last_serial += 1;
                self.transactions.insert(self.last_serial, (place, Transaction::new(self.wire.client.clone())));
                self.conclude(
                    place,
                    answer,
                    Some(Field::Composite(code::DECLARED, &[Field::Binary(&self.last_serial.to_be_bytes())])),
                );
                Ok(None)
            }
            Some((code::DISCHARGE, [id, fails])) => {
                let (_, transaction) = self.transactions.remove(&transaction_id(id)).ok_or_else(unknown_transaction)?;
                let ended = if fails.is_true() { transaction.roll_back() } else { transaction.commit() };
                Ok(Some(Sent {
                    is_stored: true,
                    outcome: ended.map(|result| result.map_or_else(Outcome::Rejected, |()| Outcome::Accepted)).boxed(),
                }))
            }
            _ => Err(MALFORMED.because("the coordinator takes only declare and discharge")),
        }
    }

    /// Passes an outcome on, if its link is still in this place.
    pub fn answer(&mut self, place: Option<Place>, answer: &Answer, outcome: Outcome) -> Result {
        let is_stored = answer.weight > 0;
        self.wire.uncommitted_bytes -= answer.weight;
        if answer.is_message {
            self.wire.client.note_outcome(&outcome, is_stored != answer.is_settled);
        }
        match (place.filter(|place| matches!(self.links[place].role, Role::Incoming(_))), outcome) {
            (_, Outcome::Rejected(fault)) if is_stored && fault.is(UNAVAILABLE) => return Err(fault),
            (None, _) => {}
            // There is no other way to tell this sender.
            (Some(place), Outcome::Rejected(fault)) if is_stored && answer.is_settled => self.fail_link(place, &fault),
            (Some(place), Outcome::Accepted) => self.conclude(place, answer, None),
            (Some(place), outcome) => self.conclude(place, answer, Some(Field::Raw(&outcome.encode()))),
        }
        Ok(())
    }

    /// Settles a message with a state, or else as accepted, and returns its credit.
    fn conclude(&mut self, place: Place, &Answer { id, is_settled, .. }: &Answer, state: Option<Field<'_>>) {
        match (state, &mut self.accepted) {
            _ if is_settled => {}
            (None, Some((channel, _, last))) if *channel == place.0 && last.checked_add(1) == Some(id) => *last = id,
            _ => {
                self.write_accepted();
                match state {
                    Some(state) => self.write_disposition(place.0, true, id..=id, state),
                    None => self.accepted = Some((place.0, id, id)),
                }
            }
        }
        if let Ok(Link { role: Role::Incoming(own), .. }) = self.link(place) {
            own.pending -= 1;
        }
        self.grant_credit(place, false);
    }

    pub fn write_accepted(&mut self) {
        if let Some((channel, first, last)) = self.accepted.take() {
            self.write_disposition(channel, true, first..=last, Field::Raw(&Outcome::Accepted.encode()));
        }
    }

    pub fn write_disposition(
        &mut self,
        channel: u16,
        as_receiver: bool,
        ids: std::ops::RangeInclusive<u32>,
        state: Field<'_>,
    ) {
        self.send(
            channel,
            code::DISPOSITION,
            &[Field::Bool(as_receiver), Field::UInt(*ids.start()), Field::UInt(*ids.end()), Field::Bool(true), state],
        );
    }
}
