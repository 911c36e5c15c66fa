//! The retained messages. Every broker holds all of them, by name.

use std::{collections::BTreeMap, ops::Bound, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::try_join_all;
use tidemark_client::{Header, Rows, wire::own_topics::MQTT_RETAINED};
use tidemark_record::{FieldReader, fields::FieldWriter};
use tidemark_server_gateway::StateTable;
use tidemark_system::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};

use super::{
    collector::{Need, Proposal, Round},
    marker::{Marker, SECRET_KEY},
    window::{self, Window},
};
use crate::{
    former_rules::{Offsets, PartitionId},
    identity::Identity,
    message::Message,
    name,
    refusal::{Reason, Result},
    services::Services,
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
const PROPOSALS_MAX: usize = 256;

pub(crate) struct Retained {
    pub(super) services: Arc<Services>,
    pub table: StateTable,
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
    /// The message's partition, and where its window ended before the message was written.
    place: Option<(String, PartitionId, i64)>,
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
        let marker = retained.marker(partition).await?;
        let growth = retained.make_room(identity, message).await?;
        retained.admitted.send_if_modified(|admitted| {
            admitted.growths.insert(self.number, growth);
            admitted.bytes += growth;
            false
        });
        retained.meet(topic, partition, Need::Open).await?;
        let end = Window::of(&retained.table.rows(), partition).map_or(0, |window| window.offsets.end);
        self.place = Some((topic.to_owned(), partition, end));
        Ok(marker.header(identity.scope(), message))
    }

    /// Resolves when the table has the message, or a later one. Without an offset, that is some time after the record.
    pub async fn complete(self, offset: Option<i64>) -> Result {
        let Some(((topic, partition, end), offset)) = self.place.as_ref().zip(offset) else { return Ok(()) };
        self.retained
            .meet(topic, *partition, if offset < *end { Need::Rewind(offset) } else { Need::Message(offset) })
            .await
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.retained
            .admitted
            .send_modify(|admitted| admitted.bytes -= admitted.growths.remove(&self.number).unwrap_or(0));
    }
}

pub(super) fn key(scope: &str, name: &str) -> String {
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
        let ((proposals, proposed), (rounds, admitted)) = (mpsc::channel(PROPOSALS_MAX), Default::default());
        let retained =
            Arc::new(Self { services, table, next_purge: Mutex::new(Instant::now()), rounds, proposals, admitted });
        retained.services.cluster.spawn(Box::pin(retained.clone().commit_proposals(proposed)));
        retained.services.cluster.spawn(Box::pin(retained.clone().close_idle_windows()));
        retained
    }

    pub fn get(&self, identity: &Identity, name: &str) -> Option<Message> {
        decode(self.table.rows().get(&key(identity.scope(), name))?)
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
        let candidates = rows
            .range((from, Bound::Unbounded))
            .map_while(|(key, row)| Some((key.strip_prefix(&scope).filter(|name| name.starts_with(prefix))?, row)));
        let (_, (name, row)) =
            candidates.enumerate().find(|(count, (name, _))| *count == STEP_ROWS || name::matches(filter, name))?;
        *cursor = Some(name.to_owned());
        decode(row).filter(|_| name::matches(filter, name) && !name::is_reserved(name))
    }

    /// Returns the number of retained messages, without those of tenants.
    pub fn count(&self) -> usize {
        self.table.rows().range(" ".to_owned()..).count()
    }

    /// Returns the offset from which a partition may have retained messages that the stored table lacks.
    pub fn first_unstored_offset(&self, partition: PartitionId) -> i64 {
        Window::of(&self.table.rows(), partition).map_or(i64::MAX, |window| window.offsets.end)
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
        let open = Window::all(&self.table.rows());
        let needs = open
            .iter()
            .filter_map(|one| Some(self.meet(&one.topic, one.partition, Need::Below(*ends.get(&one.partition)?))));
        try_join_all(needs.collect::<Vec<_>>()).await.map(drop)
    }

    async fn marker(&self, (topic_id, _): PartitionId) -> Result<Marker> {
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
        self.table.create().await?;
        self.table.update(&mut decide).await?;
        find().ok_or(Reason::Unavailable.because("the retained messages were deleted"))
    }

    /// Returns the bytes by which a message makes the table grow.
    async fn make_room(&self, identity: &Identity, message: &Message) -> Result<usize> {
        let (name, len) = (key(identity.scope(), &message.content.name), encode(message).map_or(0, |row| row.len()));
        let fitting = || {
            let growth = len.saturating_sub(self.table.rows().get(&name).map_or(0, Bytes::len));
            let more = growth + self.admitted.borrow().bytes;
            (growth == 0 || identity.has_space(&self.table, OF_TENANT, self.services.config.retained_bytes_max, more))
                .then_some(growth)
        };
        if let Some(growth) = fitting() {
            return Ok(growth);
        }
        if len >= self.services.config.retained_bytes_max {
            return Err(Reason::QuotaExceeded
                .because("the message is larger than tidemark.mqtt.retained.bytes.max")
                .into_final());
        }
        // The earlier messages may replace each other.
        let mut admitted = self.admitted.subscribe();
        let _ = timeout(ADMITTED_WAIT, admitted.wait_for(|admitted| admitted.bytes == 0)).await;
        self.remove_expired().await?;
        fitting().ok_or(
            Reason::QuotaExceeded
                .because("the retained messages have reached tidemark.mqtt.retained.bytes.max; delete some"),
        )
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
        Ok(self.table.update(&mut expired).await?)
    }
}
