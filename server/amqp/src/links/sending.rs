//! Checks a client's message, and starts it on its way.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::Record;
use tidemark_devices::CommandEnd;
use tidemark_server_gateway::{Admitted, Permission};

use super::Client;
use crate::{
    address::{Address, Naming, Stored, routed_name},
    fault::{DENIED, Fault, INVALID, NOT_ALLOWED, NOT_FOUND, Outcome, Result, UNSUPPORTED},
    message::{Envelope, Message, Property, hono},
};

/// A message that its client may send.
pub(crate) enum Prepared {
    Record(Admitted),
    Routed(Arc<str>, Bytes),
    /// A command to a device of this tenant.
    Command(String, Record),
}

/// A message on its way.
pub(crate) struct Sent {
    /// Whether only this cluster's disks decide the outcome. Otherwise it may wait for the sender's own connection.
    pub is_stored: bool,
    pub outcome: BoxFuture<'static, Outcome>,
}

impl Sent {
    pub fn refused(fault: Fault) -> Self {
        Self { is_stored: true, outcome: async { Outcome::Rejected(fault) }.boxed() }
    }
}

impl Client {
    /// Reads a sender's address. `is_topic` and `unused_ms` are what the sender has said of it elsewhere.
    pub async fn target(&self, text: &str, is_topic: Option<bool>, unused_ms: Option<i64>) -> Result<Address> {
        let mut address = self.address(text)?;
        if let Address::Stored(stored) = &mut address {
            stored.is_topic = stored.is_topic.or(is_topic);
            stored.unused_ms = stored.unused_ms.or(unused_ms);
            if stored.naming == Naming::Lossy {
                Box::pin(self.claim(stored, |topic| Permission::Write(topic))).await?;
            }
        }
        Ok(address)
    }

    /// Checks that the client may send to an address, and stores a new one.
    pub async fn check_target(&self, address: &Address) -> Result {
        match address {
            Address::Stored(stored @ Stored { topic, from, partition, .. }) => {
                UNSUPPORTED.unless(!stored.has_wildcards(), "only a receiver's address can have wildcards")?;
                self.authorize(Permission::Write(topic))?;
                INVALID.unless(from.is_none(), "only a receiver's address can have the option from")?;
                let view = self.find_or_create(stored).await?;
                NOT_FOUND.unless(
                    partition.is_none_or(|index| (0..view.partitions).contains(&index)),
                    "the topic has no such partition",
                )?;
                NOT_ALLOWED.unless(
                    !self.services.cluster.broker.is_read_only(topic),
                    "the topic is a mirrored copy; send to its source",
                )?;
                self.store_for_sender(stored).await
            }
            Address::Routed(address) => match routed_name(address) {
                Some(name) => self.authorize(Permission::Write(name)),
                // Whoever knows the address of a dynamic node may send to it.
                None => Ok(()),
            },
            Address::Hono(kind, tenant, _) => {
                NOT_FOUND.unless(
                    *kind == "command",
                    "applications send to command/TENANT, and devices use the port of --device-amqp",
                )?;
                let (topic, exists) = Box::pin(self.services.hono_topic(kind, (tenant, ""))).await?;
                self.authorize(Permission::Write(&topic))?;
                NOT_FOUND.unless(exists, "there is no such tenant")
            }
        }
    }

    /// Waits for the client's quota, and checks a message. Without a target, its property `to` decides.
    pub async fn prepare(&self, target: Option<&Address>, bytes: &Bytes) -> Result<Prepared> {
        self.access.take_turn(bytes.len()).await;
        let (message, own) = (Message::parse(bytes)?, self.access.actor.user().as_bytes());
        let is_honest =
            !self.is_checked || message.get(Property::UserId).bytes().is_none_or(|user| user.is_empty() || user == own);
        DENIED.unless(is_honest, "the message's user-id differs from the login")?;
        let target = match (target, message.text(Property::To)) {
            (Some(target), _) => target,
            (None, "") => return Err(INVALID.because("a message on a link without an address needs the property to")),
            (None, to) => &self.target(to, message.is_to_topic(), None).await?,
        };
        self.check_target(target).await?;
        match target {
            Address::Routed(address) => Ok(Prepared::Routed(address.clone(), bytes.clone())),
            Address::Hono(_, tenant, _) => {
                Ok(Prepared::Command(tenant.clone(), hono::command_record(&message, tenant)?))
            }
            Address::Stored(stored @ Stored { topic, partition, .. }) => {
                let (cluster, now_ms) = (&self.services.cluster, self.services.cluster.now_ms());
                let due_ms = message.due_ms(now_ms)?;
                let is_kept = due_ms
                    .is_none_or(|ms| cluster.broker.retention_ms(topic).is_none_or(|kept_ms| ms - now_ms < kept_ms));
                NOT_ALLOWED.unless(
                    is_kept,
                    "the message would leave the topic before its time; raise the topic's retention.ms",
                )?;
                let mqtt = if let Naming::Mqtt { name, key } = &stored.naming {
                    Some((&**name, key.as_deref()))
                } else {
                    None
                };
                let queue = self.services.choose_queue(stored);
                let mut record =
                    message.to_record(bytes, Envelope { user: self.user(), origin: self.origin, due_ms, queue, mqtt });
                record.partition = *partition;
                Ok(Prepared::Record(self.access.permit_charged(topic.clone()).await?.admit(record)))
            }
        }
    }

    pub(super) async fn start(&self, prepared: Prepared) -> Result<Sent> {
        let (services, is_stored) = (&self.services, matches!(prepared, Prepared::Record(_)));
        let outcome = match prepared {
            Prepared::Record(record) => services
                .cluster
                .append(record)
                .await?
                .map(|written| written.map_or_else(|error| Outcome::Rejected(error.into()), |_| Outcome::Accepted))
                .boxed(),
            Prepared::Routed(address, bytes) => services.router.send(&address, &bytes, self.origin)?,
            Prepared::Command(tenant, record) => {
                let sent = Box::pin(async {
                    services.devices.devices().await?.send_command(&self.access, &tenant, record).await
                });
                sent.await?
                    .map(|end| match end {
                        CommandEnd::Delivered => Outcome::Accepted,
                        CommandEnd::NotDelivered => Outcome::Released,
                        _ => Outcome::Failed,
                    })
                    .boxed()
            }
        };
        Ok(Sent { is_stored, outcome })
    }

    /// Sends a message outside a transaction. The caller must go on polling its earlier ones meanwhile.
    pub async fn send(&self, target: Option<&Address>, bytes: &Bytes, is_settled: bool) -> Sent {
        let sent = match &self.device {
            Some(device) => Box::pin(device.upload(bytes, is_settled)).await,
            None => async { self.start(self.prepare(target, bytes).await?).await }.await,
        };
        sent.unwrap_or_else(Sent::refused)
    }

    /// Counts the outcome of a client's message. The log gets a refusal, and whatever the client will not hear of.
    pub fn note_outcome(&self, outcome: &Outcome, is_logged: bool) {
        (if *outcome == Outcome::Accepted { &self.services.accepted } else { &self.services.refused })(1);
        if *outcome != Outcome::Accepted {
            tidemark_system::refusals::note("AMQP messages are refused for", self.access.actor.user());
        }
        if is_logged && let Err(fault) = outcome.clone().into_result() {
            self.warn("the broker has not accepted a message", &fault);
        }
    }
}
