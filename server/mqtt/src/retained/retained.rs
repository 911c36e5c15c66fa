//! The retained messages. Every broker holds all of them, by name.

use std::{collections::BTreeMap, ops::Bound, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::try_join_all;
use tidemark_client::{Header, Rows, admin::OffsetSpec, wire::own_topics::MQTT_RETAINED};
use tidemark_record::{FieldReader, fields::FieldWriter};
use tidemark_server_gateway::StateTable;
use tidemark_system::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};

use super::{
    collector::{Need, Proposal, Round},
    early::EarlyRows,
    marker::{Marker, SECRET_KEY},
    placement::Placement,
    window::{self, Window},
};
use crate::{
    former_rules::{Offsets, PartitionId},
    full::Fullness,
    identity::Identity,
    message::Message,
    name,
    refusal::{Reason, Result},
    services::Services,
    table::{Table, Urgency},
};

const TOPIC: &str = MQTT_RETAINED.name;
const VERSION: u8 = 0;
/// Begins the keys of tenants' devices. No name has a control character, so they sort before all others.
const OF_TENANT: &str = "\t";
/// The rows that one step looks at or removes.
const STEP_ROWS: usize = 1000;
/// After a search for expired messages has found none, the next waits this long.
const PURGE_PAUSE: Duration = Duration::from_secs(1);

/// How long a new subscription waits for earlier retained messages, some of which may be stuck.
const ADMITTED_WAIT: Duration = Duration::from_millis(500);
/// How long a subscription waits for the latest retained messages while a write hangs.
const READ_WAIT: Duration = Duration::from_millis(200);
const PROPOSALS_MAX: usize = 256;

pub(crate) struct Retained {
    pub(super) services: Arc<Services>,
    pub table: Arc<Table>,
    pub(super) early: Mutex<EarlyRows>,
    fullness: Fullness,
    next_purge: Mutex<Instant>,
    pub(super) rounds: Mutex<BTreeMap<PartitionId, Round>>,
    pub(super) proposals: mpsc::Sender<Proposal>,
    admitted: watch::Sender<Admitted>,
}

/// The messages that this broker has accepted, and that are not in the table yet.
#[derive(Default)]
struct Admitted {
    next_number: u64,
    /// By how much each will make the table grow, and their sum.
    growths: BTreeMap<u64, usize>,
    bytes: usize,
}

/// One of those messages.
pub(crate) struct Admission {
    retained: Arc<Retained>,
    number: u64,
    place: Option<Placement>,
}

impl Admission {
    /// Reserves the space, opens the partition's window, and returns the header that the message's record needs.
    pub async fn prepare(
        &mut self,
        identity: &Identity,
        message: &Message,
        topic: &str,
        partition: PartitionId,
    ) -> Result<Header> {
        let retained = &self.retained;
        retained.marker(partition).await?;
        let growth = retained.make_room(identity, message).await?;
        retained.admitted.send_if_modified(|admitted| {
            admitted.growths.insert(self.number, growth);
            admitted.bytes += growth;
            false
        });
        Ok(self.place.insert(retained.open(topic, partition).await?).header(identity.scope(), message))
    }

    /// Resolves when the table has the message, or a later one. Without an offset, that is some time after the record.
    pub async fn complete(self, offset: Option<i64>) -> Result {
        let Some((place, offset)) = self.place.as_ref().zip(offset) else { return Ok(()) };
        place.complete(offset).await
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.retained
            .admitted
            .send_modify(|admitted| admitted.bytes -= admitted.growths.remove(&self.number).unwrap_or(0));
    }
}

pub(crate) fn key(scope: &str, name: &str) -> String {
    [if scope.is_empty() { "" } else { OF_TENANT }, scope, name].concat()
}

/// Returns a message's row. An empty payload deletes the retained message.
pub(super) fn encode(message: &Message) -> Option<Bytes> {
    let mut row = FieldWriter::default();
    row.byte(VERSION);
    message.write(&mut row);
    (!message.content.payload.is_empty()).then(|| row.finish().into())
}

pub(crate) fn decode(row: &Bytes) -> Option<Message> {
    Message::read(&mut FieldReader::new(row.strip_prefix(&[VERSION])?), row)
}

impl Retained {
    pub fn start(services: Arc<Services>) -> Arc<Self> {
        let size = services.cluster.broker.metric("tidemark_mqtt_retained_bytes", "the size of all retained messages");
        let table = StateTable::start(services.cluster.clone(), TOPIC, size, Box::new(|_, _, _| {}));
        // A window must not move before the table has the messages that it has passed.
        let table =
            Table::start(services.clone(), table, "the retained messages", |key, _| key.starts_with(window::PREFIX));
        let ((proposals, proposed), next_purge) = (mpsc::channel(PROPOSALS_MAX), Mutex::new(Instant::now()));
        let (early, fullness, rounds, admitted) = Default::default();
        let retained = Arc::new(Self { services, table, early, fullness, next_purge, rounds, proposals, admitted });
        retained.services.cluster.spawn(Box::pin(retained.clone().commit_proposals(proposed)));
        retained.services.cluster.spawn(Box::pin(retained.clone().close_idle_windows()));
        retained
    }

    pub fn get(&self, identity: &Identity, name: &str) -> Option<Message> {
        decode(&self.row(&key(identity.scope(), name))?)
    }

    fn row(&self, key: &str) -> Option<Bytes> {
        let rows = self.table.rows();
        self.early.lock().rows.get(key).map_or_else(|| rows.get(key).cloned(), |(_, row)| row.clone())
    }

    /// Looks for the next match behind the name in `cursor`, and moves the cursor, which becomes `None` at the end.
    pub fn step(&self, identity: &Identity, filter: &str, cursor: &mut Option<String>) -> Option<Message> {
        let (last, prefix, scope, rows) =
            (cursor.take()?, name::fixed_prefix(filter), key(identity.scope(), ""), self.table.rows());
        let from = if last.is_empty() {
            Bound::Included(key(identity.scope(), prefix.max(" ")))
        } else {
            Bound::Excluded(key(identity.scope(), &last))
        };
        let early = self.early.lock();
        let range = (from, Bound::Unbounded);
        let next = |rows: &mut dyn Iterator<Item = (&String, Option<&Bytes>)>| {
            let candidates = rows
                .map_while(|(key, row)| Some((key.strip_prefix(&scope).filter(|name| name.starts_with(prefix))?, row)));
            let found =
                candidates.enumerate().find(|(count, (name, _))| *count == STEP_ROWS || name::matches(filter, name));
            found.map(|(_, (name, row))| (name.to_owned(), row.cloned()))
        };
        let ahead = next(&mut early.rows.range(range.clone()).map(|(key, (_, row))| (key, row.as_ref())));
        let stored = next(&mut rows.range(range).map(|(key, row)| (key, Some(row))));
        // Of two rows with the same name, the first counts.
        let (name, row) = ahead.into_iter().chain(stored).min_by(|one, other| one.0.cmp(&other.0))?;
        let name = cursor.insert(name);
        decode(&row?).filter(|_| name::matches(filter, name) && !name::is_reserved(name))
    }

    /// Stores those messages whose names have none, without a record.
    pub async fn add_missing(&self, identity: &Identity, messages: &[Message]) -> Result {
        let more = messages.iter().map(Message::size).sum();
        Reason::QuotaExceeded.unless(
            identity.has_space(&self.table, OF_TENANT, self.services.config.retained_bytes_max, more),
            "the retained messages have reached tidemark.mqtt.retained.bytes.max",
        )?;
        let new = Vec::from_iter(messages.iter().map(|one| (key(identity.scope(), &one.content.name), encode(one))));
        let mut decide = |rows: &Rows| new.iter().filter(|(key, _)| !rows.contains_key(key)).cloned().collect();
        self.table.change(&mut decide, Urgency::Durable).await
    }

    /// Returns the number of retained messages, without those of tenants.
    pub fn count(&self) -> usize {
        self.table.rows().range(" ".to_owned()..).count()
    }

    pub fn describe_fullness(&self) -> Option<String> {
        self.fullness.describe(
            &self.table,
            ("tidemark.mqtt.retained.bytes.max", self.services.config.retained_bytes_max),
            "MQTT refuses new retained messages",
            "delete some by retaining an empty message",
        )
    }

    /// Takes note that a retained message has arrived.
    pub fn admit(self: &Arc<Self>) -> Admission {
        let mut number = 0;
        self.admitted.send_if_modified(|admitted| {
            (number, admitted.next_number) = (admitted.next_number, admitted.next_number + 1);
            admitted.growths.insert(number, 0);
            false
        });
        Admission { retained: self.clone(), number, place: None }
    }

    /// Waits for the messages that have arrived at this broker. At QoS 0, their publishers have not waited for them.
    pub async fn await_admitted(&self) {
        let (end, mut admitted) = (self.admitted.borrow().next_number, self.admitted.subscribe());
        let _ =
            timeout(ADMITTED_WAIT, admitted.wait_for(|admitted| admitted.growths.range(..end).next().is_none())).await;
    }

    /// Resolves when the table has all retained messages below these offsets. A subscription gets the others from the log.
    pub async fn include(self: &Arc<Self>, ends: &Offsets) -> Result {
        self.table.refresh().await?;
        self.unless_write_hangs(self.collect_below(ends)).await
    }

    /// Stops waiting for the table while the log cannot be read. A subscriber then gets the latest that can be known.
    pub async fn unless_write_hangs(&self, waiting: impl Future<Output = Result>) -> Result {
        let mut waiting = pin!(waiting);
        loop {
            match timeout(READ_WAIT, &mut waiting).await {
                Ok(result) => return result,
                Err(_) if self.services.cluster.broker.has_hanging_write() => return Ok(()),
                Err(_) => {}
            }
        }
    }

    async fn collect_below(self: &Arc<Self>, ends: &Offsets) -> Result {
        let open = Window::all(&self.table.rows());
        let needs = open
            .iter()
            .filter_map(|one| Some(self.meet(&one.topic, one.partition, Need::Below(*ends.get(&one.partition)?))));
        try_join_all(needs.collect::<Vec<_>>()).await.map(drop)
    }

    /// Resolves when the table has all that is committed now. After a crash, the table lacks the last minutes.
    pub async fn catch_up(self: &Arc<Self>) -> Result {
        self.table.refresh().await?;
        let open = Window::all(&self.table.rows());
        let asked: Vec<_> = open.iter().map(|one| (one.topic.as_str(), one.partition.1, OffsetSpec::Latest)).collect();
        if asked.is_empty() {
            return Ok(());
        }
        // The window of a topic that is deleted or has no leader must not hold up the others.
        let listed = timeout(ADMITTED_WAIT, self.services.cluster.client.admin().list_offsets(&asked)).await;
        let ends = open.iter().zip(listed.unwrap_or_default());
        let ends = ends.filter_map(|(one, (.., end))| Some((one.partition, end.ok()?.offset?))).collect();
        self.table.refresh().await?;
        self.collect_below(&ends).await
    }

    pub(super) async fn marker(&self, (topic_id, _): PartitionId) -> Result<Marker> {
        let find = || Marker::of(&self.table.rows(), topic_id);
        if let Some(marker) = find() {
            return Ok(marker);
        }
        let secret =
            [&[window::VERSION][..], self.services.cluster.client.environment().random().uuid().as_bytes()].concat();
        let mut decide = |rows: &Rows| {
            Vec::from_iter(
                (!rows.contains_key(SECRET_KEY)).then(|| (SECRET_KEY.to_owned(), Some(secret.clone().into()))),
            )
        };
        // The first window takes the row along.
        self.table.change(&mut decide, Urgency::Late).await?;
        find().ok_or(Reason::Unavailable.because("the retained messages were deleted"))
    }

    /// Returns the bytes by which a message makes the table grow, if there is room for them.
    pub fn growth_if_fitting(&self, identity: &Identity, message: &Message) -> Option<usize> {
        let (name, len) = (key(identity.scope(), &message.content.name), encode(message).map_or(0, |row| row.len()));
        let growth = len.saturating_sub(self.row(&name).map_or(0, |row| row.len()));
        let more = growth + self.admitted.borrow().bytes + self.early.lock().bytes;
        (growth == 0 || identity.has_space(&self.table, OF_TENANT, self.services.config.retained_bytes_max, more))
            .then_some(growth)
    }

    /// Like [`Self::growth_if_fitting`], after expired messages have made room.
    async fn make_room(&self, identity: &Identity, message: &Message) -> Result<usize> {
        let fitting = || self.growth_if_fitting(identity, message);
        if let Some(growth) = fitting() {
            return Ok(growth);
        }
        if encode(message).map_or(0, |row| row.len()) >= self.services.config.retained_bytes_max {
            return Err(Reason::QuotaExceeded
                .because("the message is larger than tidemark.mqtt.retained.bytes.max")
                .into_final());
        }
        // The earlier messages may replace each other.
        let mut admitted = self.admitted.subscribe();
        let _ = timeout(ADMITTED_WAIT, admitted.wait_for(|admitted| admitted.bytes == 0)).await;
        self.remove_expired().await?;
        let full = Reason::QuotaExceeded
            .because("the retained messages have reached tidemark.mqtt.retained.bytes.max; delete some");
        fitting().ok_or(full).inspect_err(|_| self.fullness.note_refusal(&self.table))
    }

    async fn remove_expired(&self) -> Result {
        let now_ms = self.services.cluster.now_ms();
        let has_expired = |row: &Bytes| decode(row).is_some_and(|message| message.seconds_left(|| now_ms) == Some(0));
        let mut expired = |rows: &Rows| {
            let mut next_purge = self.next_purge.lock();
            if *next_purge > Instant::now() {
                return Vec::new();
            }
            let found: Vec<_> = rows
                .iter()
                .filter(|(_, row)| has_expired(row))
                .take(STEP_ROWS)
                .map(|(name, _)| (name.clone(), None))
                .collect();
            if found.is_empty() {
                *next_purge = Instant::now() + PURGE_PAUSE;
            }
            found
        };
        self.table.change(&mut expired, Urgency::Soon).await
    }
}
