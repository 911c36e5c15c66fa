//! The state of a session, and its bytes.

use std::{collections::BTreeSet, net::IpAddr};

use bytes::Bytes;
use tidemark_client::Position;
use tidemark_record::{FieldReader, fields::FieldWriter};

use crate::{
    delivery::{Source, Subscription, Terms},
    former_rules::PartitionId,
    message::{Message, RunId, Serial},
    packet::Options,
};

pub(super) const VERSION: u8 = 0;

/// The first fields of a stored session, which are enough to see when it needs attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Lifetime {
    /// The epoch of the claim that wrote it.
    pub epoch: i64,
    /// When its last connection ended.
    pub closed_ms: Option<i64>,
    pub expiry_s: u32,
    pub will_delay_s: Option<u32>,
    pub has_shared: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Session {
    pub lifetime: Lifetime,
    pub will: Option<Box<Will>>,
    /// A number that begins at random. With `used_ids`, it tells two uses of a packet id apart.
    pub ticket: i64,
    /// The id of each QoS 2 message that was received with this ticket.
    pub used_ids: Vec<u16>,
    /// The ids of the client's QoS 2 messages that await PUBREL.
    pub unreleased: BTreeSet<u16>,
    pub subscriptions: Vec<Subscription>,
    pub positions: Vec<(PartitionId, Position)>,
    pub flights: Vec<Flight>,
    /// The first message ahead of the log that it has not been sent. Older releases ignore this last field.
    pub sent_ahead: Option<(RunId, Serial)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Will {
    pub message: Message,
    /// The client's address, for the ACLs.
    pub address: IpAddr,
}

/// A message that was sent to the client, and is not acknowledged completely.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Flight {
    pub id: u16,
    pub terms: Terms,
    /// It is `None` after PUBREC.
    pub source: Option<Source>,
}

impl Lifetime {
    /// A connection that has not recorded its end counts as closed now.
    fn after(&self, seconds: u32, now_ms: i64) -> i64 {
        match seconds {
            0 => i64::MIN,
            u32::MAX => i64::MAX,
            _ => self.closed_ms.unwrap_or(now_ms).saturating_add(i64::from(seconds) * 1000),
        }
    }

    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.after(self.expiry_s, now_ms) <= now_ms
    }

    /// Returns when the will is due or the session expires, whichever is first.
    pub fn due_ms(&self, now_ms: i64) -> i64 {
        self.after(self.expiry_s.min(self.will_delay_s.unwrap_or(u32::MAX)), now_ms)
    }

    pub(super) fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        fields.byte().filter(|version| *version == VERSION)?;
        Some(Self {
            epoch: fields.long()?,
            closed_ms: Some(fields.long()?).filter(|ms| *ms >= 0),
            expiry_s: fields.uint()?,
            will_delay_s: fields.long()?.try_into().ok(),
            has_shared: fields.flag()?,
        })
    }
}

impl Session {
    pub fn encode(&self, epoch: i64) -> Bytes {
        let (mut out, lifetime) = (FieldWriter::default(), &self.lifetime);
        out.byte(VERSION);
        out.long(epoch);
        out.long(lifetime.closed_ms.unwrap_or(-1));
        out.uint(lifetime.expiry_s);
        out.long(self.will.as_ref().map_or(-1, |_| lifetime.will_delay_s.unwrap_or(0).into()));
        out.flag(self.subscriptions.iter().any(Subscription::is_shared));
        if let Some(will) = &self.will {
            will.message.write(&mut out);
            out.text(&will.address.to_string());
        }
        out.long(self.ticket);
        out.list(&self.used_ids, |out, id| out.short(*id));
        out.list(&Vec::from_iter(&self.unreleased), |out, id| out.short(**id));
        out.list(&self.subscriptions, write_subscription);
        out.list(&self.positions, |out, (partition, position)| {
            write_offset(out, &(*partition, position.offset));
            out.int(position.leader_epoch.unwrap_or(-1));
        });
        out.list(&self.flights, write_flight);
        if let Some((run, end)) = self.sent_ahead {
            out.uint(run);
            out.long(end.0 as i64);
        }
        out.finish().into()
    }

    pub(super) fn name_of_retained_will(row: &Bytes) -> Option<String> {
        let fields = &mut FieldReader::new(row);
        Lifetime::read(fields)?.will_delay_s?;
        Message::read(fields, row).filter(|will| will.content.retain).map(|will| will.content.name)
    }

    pub fn decode(row: &Bytes) -> Option<Self> {
        let fields = &mut FieldReader::new(row);
        let mut session = Self { lifetime: Lifetime::read(fields)?, ..Self::default() };
        if session.lifetime.will_delay_s.is_some() {
            session.will =
                Some(Box::new(Will { message: Message::read(fields, row)?, address: fields.text()?.parse().ok()? }));
        }
        session.ticket = fields.long()?;
        session.used_ids = fields.list(2, FieldReader::short)?;
        session.unreleased.extend(fields.list(2, FieldReader::short)?);
        session.subscriptions = fields.list(19, read_subscription)?;
        session.positions = fields.list(32, |fields| {
            let ((partition, offset), epoch) = (read_offset(fields)?, fields.int()?);
            Some((
                partition,
                Position { topic_id: Some(partition.0), offset, leader_epoch: (epoch >= 0).then_some(epoch) },
            ))
        })?;
        session.flights = fields.list(7, read_flight)?;
        session.sent_ahead = fields.uint().zip(fields.long().map(|end| Serial(end as u64)));
        Some(session)
    }
}

pub(super) fn write_offset(out: &mut FieldWriter, ((topic_id, partition), offset): &(PartitionId, i64)) {
    out.uuid(topic_id);
    out.int(*partition);
    out.long(*offset);
}

pub(super) fn read_offset(fields: &mut FieldReader<'_>) -> Option<(PartitionId, i64)> {
    Some(((fields.uuid()?, fields.int()?), fields.long()?))
}

fn write_subscription(out: &mut FieldWriter, one: &Subscription) {
    out.text(&one.filter);
    out.byte(one.options.0);
    out.uint(one.id);
    out.long(one.since_ms);
    out.list(&one.starts, write_offset);
    // A client that has asked again gets all retained messages once after a restart.
    out.optional_text(if one.retained_repeats > 0 { Some("") } else { one.retained_cursor.as_deref() });
}

fn read_subscription(fields: &mut FieldReader<'_>) -> Option<Subscription> {
    Some(Subscription {
        filter: fields.text()?,
        options: Options(fields.byte()?),
        id: fields.uint()?,
        since_ms: fields.long()?,
        starts: fields.list(28, read_offset)?,
        retained_cursor: fields.optional_text()?,
        retained_repeats: 0,
    })
}

fn write_flight(out: &mut FieldWriter, Flight { id, terms, source }: &Flight) {
    out.short(*id);
    out.byte(terms.qos);
    out.flag(terms.retain);
    out.list(&terms.subscription_ids, |out, id| out.uint(*id));
    match source {
        None => out.byte(0),
        Some(Source::Retained(name)) => {
            out.byte(1);
            out.text(name);
        }
        Some(Source::Log { topic, partition, offset, timestamp_ms }) => {
            out.byte(2);
            out.text(topic);
            out.int(*partition);
            out.long(*offset);
            out.long(*timestamp_ms);
        }
    }
}

fn read_flight(fields: &mut FieldReader<'_>) -> Option<Flight> {
    let id = fields.short()?;
    let terms =
        Terms { qos: fields.byte()?, retain: fields.flag()?, subscription_ids: fields.list(4, FieldReader::uint)? };
    let source = match fields.byte()? {
        0 => None,
        1 => Some(Source::Retained(fields.text()?)),
        2 => Some(Source::Log {
            topic: fields.text()?,
            partition: fields.int()?,
            offset: fields.long()?,
            timestamp_ms: fields.long()?,
        }),
        _ => return None,
    };
    Some(Flight { id, terms, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_form_of_each_part_is_read_back() {
        let subscription = Subscription {
            filter: String::new(),
            options: Options(0),
            id: 0,
            since_ms: 0,
            starts: Vec::new(),
            retained_cursor: None,
            retained_repeats: 0,
        };
        let position = Position { topic_id: Some(Default::default()), offset: 0, leader_epoch: None };
        for session in [
            Session { subscriptions: vec![subscription; 100], ..Session::default() },
            Session { positions: vec![(Default::default(), position); 100], ..Session::default() },
            Session {
                flights: vec![Flight { id: 1, terms: Terms::default(), source: None }; 100],
                ..Session::default()
            },
        ] {
            assert_eq!(Session::decode(&session.encode(0)), Some(session));
        }
    }
}
