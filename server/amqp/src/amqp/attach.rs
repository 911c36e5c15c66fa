//! Answers an attach. The answer repeats what the client has asked for, because anything else is refused.

use super::{
    frame::{Frame, required},
    incoming::{Incoming, Target},
    outgoing::Outgoing,
    session::{Link, Role},
    state::Amqp,
    terminus::{is_topic, subscription_of, wish_of},
};
use crate::{
    address::Address,
    connection::{Connection, LINKS_MAX, NODES_MAX},
    fault::{ILLEGAL, LIMIT, NOT_ALLOWED, Outcome, Result, UNSUPPORTED},
    links::{Receiver, SubscriptionName, Wish},
    router::OwnNode,
    value::{Field, Items, Value, code},
};

pub(super) const NO_XA: &str = "the broker has local transactions, but no XA or other distributed ones";

/// The role of a link, its dynamic node, and the terminus on the broker's side.
type Attached = (Role, Option<OwnNode>, Vec<u8>);

/// Returns a source or a target as the client has sent it, with the address of a dynamic node.
fn repeat(kind: u64, terminus: Value<'_>, node: Option<&OwnNode>) -> Vec<u8> {
    let mut fields: [_; 11] = Field::copies(terminus.items());
    fields[0] = node.map_or(fields[0], |node| Field::String(&node.address));
    Field::Composite(kind, &fields).to_vec()
}

impl Amqp {
    pub async fn attach(&mut self, &Frame { channel, fields, .. }: &Frame<'_>) -> Result {
        let [_, handle, receives, send_mode, settle_mode, _, _, unsettled, _, delivery_count] = fields.fields();
        let (place, receives) = ((channel, required(handle)?), receives.is_true());
        self.session(channel)?;
        ILLEGAL.unless(!self.links.contains_key(&place), "the handle has a link already")?;
        // A refused link keeps its place until the client detaches it.
        LIMIT.unless(self.links.len() < 2 * LINKS_MAX, "the client has not detached its refused links")?;
        let allowed = LIMIT.unless(self.links.len() < LINKS_MAX, "a connection can have 1,000 links");
        let attached = match allowed
            .and(UNSUPPORTED.unless(unsettled.items().values().next().is_none(), "the broker does not resume links"))
        {
            Ok(()) if receives => self.attach_receiver(fields).await?,
            Ok(()) => self.attach_sender(fields).await?,
            Err(fault) => Err(fault),
        };
        let ((role, node, own), refusal) = match attached {
            Ok(attached) => (attached, None),
            Err(fault) => ((Role::Detached, None, Vec::new()), Some(fault)),
        };
        let (mut answer, [name, _, _, _, _, source, target]) = ([Field::Null; 12], Field::copies(fields));
        let modes = [send_mode.number().unwrap_or(2), settle_mode.number().unwrap_or(0)].map(Field::UByte);
        answer[..7].copy_from_slice(&[
            name,
            Field::UInt(place.1),
            Field::Bool(!receives),
            modes[0],
            modes[1],
            source,
            target,
        ]);
        if receives {
            (answer[5], answer[9], answer[11]) = (Field::Raw(&own), Field::UInt(0), Field::Symbols(&["SHARED-SUBS"]));
        } else {
            (answer[6], answer[10]) = (Field::Raw(&own), Field::ULong(self.message_bytes_max() as u64));
        }
        self.send(channel, code::ATTACH, &answer);
        self.last_serial += 1;
        let delivery_count = delivery_count.number().filter(|_| !receives).unwrap_or(0);
        self.links.insert(place, Box::new(Link { serial: self.last_serial, delivery_count, role, node }));
        refusal.iter().for_each(|fault| self.fail_link(place, fault));
        self.grant_credit(place, false);
        Ok(())
    }

    fn create_node(&self, is_dynamic: Value<'_>, capabilities: Value<'_>) -> Result<Option<OwnNode>> {
        let client = &self.wire.client;
        is_dynamic
            .is_true()
            .then(|| {
                client.check_is_user()?;
                LIMIT.unless(
                    self.links.values().filter(|link| link.node.is_some()).count() < NODES_MAX,
                    "a connection can have 100 dynamic nodes",
                )?;
                Ok(client.services.router.create_node(client.flags.clone(), capabilities.has("temporary-topic")))
            })
            .transpose()
    }

    /// The outer error ends the connection, and the inner one the link.
    async fn attach_sender(&mut self, attach: Items<'_>) -> Result<Result<Attached>> {
        let (client, [.., terminus]) = (self.wire.client.clone(), attach.fields::<7>());
        let (kind, [first, _, _, _, is_dynamic, _, capabilities]) = terminus.composite().unwrap_or_default();
        let node = self.create_node(is_dynamic, capabilities);
        self.during(async {
            if kind == code::COORDINATOR {
                client.check_is_user()?;
                UNSUPPORTED.unless(
                    !first.has("amqp:distributed-transactions") && !first.has("amqp:promotable-transactions"),
                    NO_XA,
                )?;
                let offered =
                    Field::Symbols(&["amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn"]);
                return Ok((
                    Role::Incoming(Incoming::new(Target::Coordinator, None)),
                    None,
                    Field::Composite(kind, &[offered]).to_vec(),
                ));
            }
            let (node, mut target) = (node?, None);
            if let Some(text) =
                node.as_ref().map(|node| &*node.address).or(first.text()).filter(|text| !text.is_empty())
            {
                NOT_ALLOWED.unless(
                    client.device.is_none(),
                    "a device sends on a link without an address, and sets the property to",
                )?;
                client.check_target(target.insert(client.target(text, is_topic(capabilities), None).await?)).await?;
            }
            let own = repeat(code::TARGET, terminus, node.as_ref());
            let address_use = if let Some(Address::Stored(stored)) = &target {
                client.services.use_address(&stored.topic)
            } else {
                None
            };
            Ok((Role::Incoming(Incoming::new(Target::Address(target.map(Into::into)), address_use)), node, own))
        })
        .await
    }

    async fn attach_receiver(&mut self, attach: Items<'_>) -> Result<Result<Attached>> {
        let (client, [name, _, _, send_mode, _, source, _, _, _, _, bytes_max, _, desired]) =
            (self.wire.client.clone(), attach.fields());
        let [_, _, _, _, is_dynamic, _, _, _, default_outcome, _, capabilities] = source.items().fields();
        let node = self.create_node(is_dynamic, capabilities);
        self.during(async {
            let (node, mut wish) = (node?, wish_of(attach)?);
            let mut own = repeat(code::SOURCE, source, node.as_ref());
            if let Some(node) = &node {
                wish.address = node.address.to_string();
            } else if source == Value::Null {
                // This is how JMS finds a subscription that it wants to delete.
                let name = subscription_of(name.text().unwrap_or_default(), true, false, desired.has("global"));
                let row = name.find(&client).await?;
                let mut fields = [Field::Null; 11];
                (fields[0], fields[1], fields[2], fields[10]) =
                    (Field::String(&row.topic), Field::UInt(2), Field::Symbol("never"), Field::Symbols(&["topic"]));
                own = Field::Composite(code::SOURCE, &fields).to_vec();
                let subscription = Some(SubscriptionName { is_shared: row.is_shared, ..name });
                wish = Wish {
                    address: row.topic,
                    is_topic: Some(true),
                    selector: row.selector,
                    no_local: row.no_local,
                    subscription,
                    ..wish
                };
            }
            let (receiver, bytes_max) =
                (Receiver::open(client.clone(), wish).await?, bytes_max.number().filter(|bytes| *bytes > 0));
            Ok((
                Role::Outgoing(Outgoing::new(
                    receiver,
                    send_mode.number() == Some(1_u8),
                    bytes_max,
                    Outcome::decode(default_outcome),
                )),
                node,
                own,
            ))
        })
        .await
    }
}
