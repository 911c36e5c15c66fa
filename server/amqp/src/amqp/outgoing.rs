//! The links on which a client receives: its credit and drains, the transfers, and its outcomes.

use std::task::Context;

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use tokio::time::Instant;

use super::{
    frame::{Frame, required},
    incoming::{transaction_id, unknown_transaction},
    session::{Link, Place, Role, Session},
    state::{Amqp, Event},
};
use crate::{
    connection::Wire,
    fault::{Outcome, ROLLED_BACK, Result, TOO_LARGE, UNSUPPORTED},
    links::Receiver,
    outlet::WORK,
    value::{Field, Value, code},
};

/// A frame's header and a transfer take no more than this.
const TRANSFER_BYTES: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Drain {
    Off,
    Wanted,
    /// The credit is used up once the messages that were found are sent.
    Searched,
}

pub(super) struct Outgoing {
    pub receiver: Receiver,
    is_settled: bool,
    message_bytes_max: Option<usize>,
    default_outcome: Option<Outcome>,
    drain: Drain,
    is_searching: bool,
    /// The number of the last flow, so that the search of an earlier one does not count.
    flows: u32,
    /// The delivery id and the rest of the message that is being sent.
    rest: Option<(u32, Bytes)>,
}

impl Outgoing {
    pub fn new(
        receiver: Receiver,
        is_settled: bool,
        message_bytes_max: Option<usize>,
        default_outcome: Option<Outcome>,
    ) -> Self {
        Self {
            receiver,
            is_settled,
            message_bytes_max,
            default_outcome,
            drain: Drain::Off,
            flows: 0,
            is_searching: false,
            rest: None,
        }
    }

    /// Writes transfers, and returns false if the session's window or the output is full.
    fn send(
        &mut self,
        (channel, handle): Place,
        count: &mut u32,
        session: &mut Session,
        wire: &mut Wire,
        frame_bytes: usize,
        now: Instant,
    ) -> Result<bool> {
        while session.remote_window > 0 && wire.has_room() && session.sending.is_none_or(|busy| busy == handle) {
            let (id, mut rest) = match self.rest.take() {
                Some(rest) => rest,
                None => {
                    let Some(mut message) = self.receiver.next(now)? else { return Ok(true) };
                    let (id, bytes) = (session.next_delivery_id, message.take_bytes());
                    if self.message_bytes_max.is_some_and(|bytes_max| bytes.len() > bytes_max) {
                        message.settle(&wire.client, Outcome::Failed);
                        return Err(TOO_LARGE.because(format!(
                            "a message of {} bytes exceeds the receiver's max-message-size",
                            bytes.len()
                        )));
                    }
                    (session.next_delivery_id, *count) = (id.wrapping_add(1), count.wrapping_add(1));
                    session.unsettled.insert(id, (handle, message));
                    (id, bytes)
                }
            };
            let (len, tag) = (rest.len().min(frame_bytes - TRANSFER_BYTES), id.to_be_bytes());
            let fields = [
                Field::UInt(handle),
                Field::UInt(id),
                Field::Binary(&tag),
                Field::UInt(0),
                Field::Bool(self.is_settled),
                Field::Bool(len < rest.len()),
            ];
            Field::Composite(code::TRANSFER, &fields).write_frame(channel, &rest[..len], &mut wire.out);
            rest.advance(len);
            (session.remote_window, session.next_outgoing_id) =
                (session.remote_window - 1, session.next_outgoing_id.wrapping_add(1));
            (session.sending, self.rest) = (!rest.is_empty()).then_some((handle, (id, rest))).unzip();
            if self.is_settled && self.rest.is_none() {
                wire.written.extend(session.unsettled.remove(&id).map(|(_, message)| message));
            }
        }
        Ok(false)
    }
}

impl Amqp {
    pub fn flow(&mut self, &Frame { channel, fields, .. }: &Frame<'_>) -> Result {
        let [next_incoming_id, window, _, _, handle, seen, credit, _, drain, echo, properties] = fields.fields();
        let session = self.session(channel)?;
        session.remote_window = required(window)?
            .saturating_sub(session.next_outgoing_id.wrapping_sub(next_incoming_id.number().unwrap_or(0)));
        let mut state = None;
        if let Some(handle) = handle.number() {
            // A flow can cross the detach of its link.
            let Ok(Link { role: Role::Outgoing(own), delivery_count, .. }) = self.link((channel, handle)) else {
                self.grant_credit((channel, handle), echo.is_true());
                return Ok(());
            };
            UNSUPPORTED.unless(
                properties.items().get("txn-id") == Value::Null,
                "a transaction can accept messages, but cannot acquire them",
            )?;
            if let Some(credit) = credit.number::<u32>() {
                // A client may have counted a drain that the broker has not finished.
                let unseen = delivery_count.wrapping_sub(seen.number().unwrap_or(0)) as i32;
                own.receiver.set_credit(credit.saturating_sub_signed(unseen));
            }
            (own.drain, own.flows) =
                (if drain.is_true() { Drain::Wanted } else { Drain::Off }, own.flows.wrapping_add(1));
            state = Some((handle, *delivery_count, own.receiver.credit(), drain.is_true()));
        }
        if echo.is_true() {
            self.sessions[&channel].write_flow(channel, state, &mut self.wire.out);
        }
        Ok(())
    }

    pub fn searched(&mut self, place: Place, flows: u32, is_last: bool) {
        if let Ok(Link { role: Role::Outgoing(own), .. }) = self.link(place) {
            own.is_searching = false;
            if is_last && own.flows == flows && own.drain == Drain::Wanted {
                own.drain = Drain::Searched;
            }
        }
    }

    /// Gives each receiver its turn. The round after a full output begins with the next link.
    pub fn deliver(&mut self, context: &Context<'_>, now: Instant, rechecks: bool) {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        let (Self { links, sessions, wire, events, turn, frame_bytes_max, .. }, mut failed) = (&mut *self, Vec::new());
        for range in [(Excluded(*turn), Unbounded), (Unbounded, Included(*turn))] {
            for (&place, link) in links.range_mut(range) {
                let (Link { role: Role::Outgoing(own), delivery_count, serial, .. }, Some(session)) =
                    (&mut **link, sessions.get_mut(&place.0))
                else {
                    continue;
                };
                let before = wire.out.len();
                let checked = if rechecks { own.receiver.check_permissions() } else { Ok(()) };
                let sent = checked.and_then(|()| own.receiver.tick(context, now)).and_then(|due| {
                    wire.wake_at(due);
                    own.send(place, delivery_count, session, wire, *frame_bytes_max, now)
                });
                *turn = if wire.out.len() > before { place } else { *turn };
                match sent {
                    Err(fault) => failed.push((place, fault)),
                    Ok(true) if own.drain != Drain::Off => match own.receiver.credit() {
                        1.. if own.receiver.has_more() || own.is_searching => {}
                        1.. if own.drain == Drain::Wanted => {
                            let (serial, flows) = (*serial, own.flows);
                            events.push(
                                own.receiver
                                    .search()
                                    .map(move |is_last| (place, serial, Event::Searched(flows, is_last)))
                                    .boxed(),
                            );
                            own.is_searching = true;
                            wire.client.flags.raise(WORK);
                        }
                        credit => {
                            (*delivery_count, own.drain) = (delivery_count.wrapping_add(credit), Drain::Off);
                            own.receiver.set_credit(0);
                            session.write_flow(place.0, Some((place.1, *delivery_count, 0, true)), &mut wire.out);
                        }
                    },
                    Ok(_) => {}
                }
            }
        }
        failed.into_iter().for_each(|(place, fault)| self.fail_link(place, &fault));
    }

    pub fn disposition(&mut self, &Frame { channel, fields, .. }: &Frame<'_>) -> Result {
        let [as_receiver, first, last, settled, state] = fields.fields();
        let (first, is_settled, client) = (required(first)?, settled.is_true(), self.wire.client.clone());
        let (last, (transaction, outcome)) = (
            last.number().unwrap_or(first),
            match state.composite() {
                Some((code::TRANSACTIONAL, [id, outcome])) => (Some(transaction_id(id)), Outcome::decode(outcome)),
                _ => (None, Outcome::decode(state)),
            },
        );
        if !as_receiver.is_true() || !(is_settled || outcome.is_some()) {
            return Ok(());
        }
        let unsettled = &mut self.session(channel)?.unsettled;
        let mut messages: Vec<_> =
            unsettled.extract_if(first..=if first <= last { last } else { u32::MAX }, |_, _| true).collect();
        if first > last {
            messages.extend(unsettled.extract_if(..=last, |_, _| true));
        }
        // A client may repeat an outcome, but a message of a closed link may be with another receiver by now.
        let abandoned = &self.sessions[&channel].abandoned;
        let is_stale = messages.len() <= last.wrapping_sub(first) as usize
            && abandoned.is_some_and(|newest| newest.wrapping_sub(first) as i32 >= 0);
        match transaction.map(|id| self.transactions.get_mut(&id)) {
            Some(None) if !messages.is_empty() => return Err(unknown_transaction()),
            Some(Some((_, transaction))) if is_stale => {
                transaction.fail(ROLLED_BACK.because("it has accepted a message after the end of its link"))
            }
            _ => {}
        }
        for (id, (handle, message)) in messages {
            let Link { role: Role::Outgoing(own), serial, .. } = self.link((channel, handle))? else { continue };
            let (outcome, serial) =
                (outcome.clone().or_else(|| own.default_outcome.clone()).unwrap_or(Outcome::Accepted), *serial);
            match transaction.and_then(|id| self.transactions.get_mut(&id)) {
                Some((_, transaction)) => transaction.consume(message, outcome),
                None if is_settled => message.settle(&client, outcome),
                None => {
                    let committed = message.settle_confirmed(&client, outcome.clone());
                    self.events.push(
                        committed
                            .map(move |result| {
                                ((channel, handle), serial, Event::Confirmed(id, result.map(|()| outcome)))
                            })
                            .boxed(),
                    );
                }
            }
        }
        if transaction.is_some() && !is_settled {
            self.write_disposition(channel, false, first..=last, Field::copies::<5>(fields)[4]);
        }
        Ok(())
    }

    /// Settles a delivery for a receiver that waits for the commit of its outcome.
    pub fn confirm(&mut self, place: Option<Place>, id: u32, result: Result<Outcome>) -> Result {
        let outcome =
            result.or_else(|fault| if fault.is(ROLLED_BACK) { Ok(Outcome::Rejected(fault)) } else { Err(fault) })?;
        place
            .into_iter()
            .for_each(|(channel, _)| self.write_disposition(channel, false, id..=id, Field::Raw(&outcome.encode())));
        Ok(())
    }
}
