//! Subscriptions, their messages and their acknowledgements.

use std::{collections::BTreeMap, task::Context};

use futures_util::{
    FutureExt,
    future::{BoxFuture, try_join_all},
};
use tokio::time::Instant;

use super::{
    Frame,
    state::{Handled, Stomp, check_id, unused_ms},
    write_message,
};
use crate::{
    connection::{Connection, LINKS_MAX},
    fault::{ILLEGAL, INVALID, LIMIT, NOT_ALLOWED, NOT_FOUND, Outcome, ROLLED_BACK, Result},
    links::{Receiver, SubscriptionName, Unsettled, Wish},
    message::Message,
};

/// STOMP has no credit, so a subscription gets this many messages ahead of its acknowledgements.
const WINDOW: u16 = 256;
const DURABLE: &[&str] = &["durable-subscription-name", "durable-subscriber-name", "activemq.subscriptionName"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Auto,
    Cumulative,
    Individual,
}

pub(super) struct Subscription {
    id: String,
    pub destination: String,
    mode: Mode,
    window: u16,
    receiver: Receiver,
    unsettled: BTreeMap<u64, Unsettled>,
}

impl Subscription {
    pub fn close(self, is_lost: bool, deletes: bool) -> BoxFuture<'static, Result> {
        self.receiver.close(self.unsettled.into_values(), is_lost, deletes)
    }
}

impl Stomp {
    fn durable_name(&self, frame: &Frame<'_>) -> Result<Option<SubscriptionName>> {
        let (name, has_id) = (frame.first_of(DURABLE), !self.wire.client.access.client_id.is_empty());
        INVALID.unless(name.is_none() || has_id, "a durable subscription needs the header client-id in CONNECT")?;
        // RabbitMQ's clients name a durable subscription by its id alone.
        let by_id = frame.get("id").filter(|_| frame.get("durable") == Some("true"));
        Ok(name.or(by_id).map(|own| SubscriptionName {
            name: own.to_owned(),
            is_durable: true,
            is_shared: name.is_none(),
            is_global: name.is_none(),
        }))
    }

    pub async fn subscribe(&mut self, frame: &Frame<'_>) -> Handled {
        let (destination, id) =
            (check_id(frame.required(&["destination"])?)?, check_id(frame.required(&["id", "destination"])?)?);
        ILLEGAL.unless(
            self.subscriptions.iter().all(|one| one.id != id),
            "the connection has a subscription with this id already",
        )?;
        LIMIT.unless(self.subscriptions.len() < LINKS_MAX, "a connection can have 1,000 subscriptions")?;
        let mode = match frame.get("ack").unwrap_or("auto") {
            "auto" => Mode::Auto,
            "client" => Mode::Cumulative,
            "client-individual" => Mode::Individual,
            _ => return Err(INVALID.because("the header ack must be auto, client or client-individual")),
        };
        let usual = if frame.get("consumer-window-size") == Some("0") { 1 } else { WINDOW };
        let window =
            frame.number(&["prefetch-count", "activemq.prefetchSize"])?.filter(|count| *count > 0).unwrap_or(usual);
        let wish = Wish {
            address: self.resolve(&destination)?,
            is_topic: frame
                .get("subscription-type")
                .map(|kind| kind.eq_ignore_ascii_case("multicast"))
                .or(frame.first_of(DURABLE).map(|_| true)),
            unused_ms: unused_ms(frame)?,
            browses: frame.get("browser") == Some("true"),
            selector: frame.get("selector").unwrap_or_default().to_owned(),
            no_local: frame.first_of(&["no-local", "activemq.noLocal"]) == Some("true"),
            subscription: self.durable_name(frame)?,
            ..Wish::default()
        };
        // A topic begins after the connection's earlier messages.
        self.until(|own| own.wire.uncommitted_bytes == 0).await?;
        let receiver = self.during(Receiver::open(self.wire.client.clone(), wish)).await??;
        self.subscriptions.reserve_exact(1);
        self.subscriptions.push(Subscription { id, destination, mode, window, receiver, unsettled: BTreeMap::new() });
        Ok(None)
    }

    pub async fn unsubscribe(&mut self, frame: &Frame<'_>) -> Handled {
        let (durable, client) = (self.durable_name(frame)?, self.wire.client.clone());
        let is_meant = |one: &Subscription| {
            frame.get("id").map_or(frame.get("destination") == Some(&one.destination), |id| one.id == id)
        };
        match (self.subscriptions.iter().position(is_meant).map(|place| self.subscriptions.remove(place)), durable) {
            (Some(own), durable) => {
                self.forget_node(&own.destination);
                self.last_abandoned = own.unsettled.keys().copied().fold(self.last_abandoned, u64::max);
                self.during(own.close(false, durable.is_some())).await?
            }
            (None, Some(durable)) => self.during(durable.delete(&client)).await?,
            (None, None) => Err(NOT_FOUND.because("the connection has no subscription with this id")),
        }
        .map(|()| None)
    }

    pub fn acknowledge(&mut self, frame: &Frame<'_>) -> Handled {
        let (id, client) = (frame.required(&["id", "message-id"])?, self.wire.client.clone());
        let number = id
            .strip_prefix(&self.session)
            .and_then(|rest| rest.strip_prefix('-')?.parse().ok())
            .filter(|number| *number <= self.last_message);
        let number =
            number.ok_or_else(|| NOT_FOUND.because(format!("this connection has not received the message {id}")))?;
        let outcome = match (frame.command, frame.get("requeue")) {
            ("ACK", _) => Outcome::Accepted,
            (_, Some("false")) => Outcome::Rejected(NOT_ALLOWED.because("the receiver has rejected the message")),
            _ => Outcome::Failed,
        };
        let Some(own) = self.subscriptions.iter_mut().find(|one| one.unsettled.contains_key(&number)) else {
            // It may have been acknowledged already. If its subscription has ended instead, nothing can be promised.
            let is_promised = frame.first_of(&["receipt", "transaction"]).is_some() && number <= self.last_abandoned;
            return ROLLED_BACK
                .unless(!is_promised, "the message's subscription has ended, so it is delivered again")
                .map(|()| None);
        };
        let first = if own.mode == Mode::Cumulative { 0 } else { number };
        let messages =
            Vec::from_iter(own.unsettled.extract_if(first..=number, |_, _| true).map(|(_, message)| message))
                .into_iter();
        match (self.transaction(frame)?, frame.get("receipt")) {
            (Some(transaction), _) => messages.for_each(|message| transaction.consume(message, outcome.clone())),
            (None, None) => messages.for_each(|message| message.settle(&client, outcome.clone())),
            (None, Some(_)) => {
                return Ok(Some(
                    try_join_all(messages.map(|message| message.settle_confirmed(&client, outcome.clone())))
                        .map(|all| all.map(drop))
                        .boxed(),
                ));
            }
        }
        Ok(None)
    }

    pub fn deliver(&mut self, context: &Context<'_>, now: Instant, rechecks: bool) -> Result {
        let mut served = 0;
        for (place, own) in self.subscriptions.iter_mut().enumerate() {
            if rechecks {
                own.receiver.check_permissions()?;
            }
            own.receiver.set_credit(u32::from(own.window).saturating_sub(own.unsettled.len() as u32));
            self.wire.wake_at(own.receiver.tick(context, now)?);
            while self.wire.has_room()
                && let Some(mut message) = own.receiver.next(now)?
            {
                (self.last_message, served) = (self.last_message + 1, place + 1);
                let id = format!("{}-{}", self.session, self.last_message);
                let bytes = message.take_bytes();
                let parsed = Message::parse(&bytes)?;
                let matched = own.receiver.matched_address(&parsed).map(|name| format!("/topic/{name}"));
                let destination = matched.as_ref().unwrap_or(&own.destination);
                let first =
                    [("subscription", &*own.id), ("destination", destination), ("message-id", &id), ("ack", &id)];
                write_message(
                    &parsed,
                    &first[..3 + usize::from(own.mode != Mode::Auto)],
                    self.version,
                    &mut self.wire.out,
                );
                if own.mode == Mode::Auto {
                    self.wire.written.push(message)
                } else {
                    drop(own.unsettled.insert(self.last_message, message))
                }
            }
        }
        // The others come first in the next round.
        self.subscriptions.rotate_left(if self.wire.has_room() { 0 } else { served });
        Ok(())
    }
}
