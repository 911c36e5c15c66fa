//! The retained messages. Every broker holds all of them, by name.

use std::{ops::Bound, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_client::{Rows, wire::own_topics::MQTT_RETAINED};
use tidemark_gateway::embedded::StateTable;
use tidemark_record::{FieldReader, fields::FieldWriter};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{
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

pub(crate) struct Retained {
    services: Arc<Services>,
    pub table: StateTable,
    next_purge: Mutex<Instant>,
}

/// A committed change of one retained message.
pub(crate) struct Replacement {
    key: String,
    old: Option<Bytes>,
    new: Option<Bytes>,
}

fn key(identity: &Identity, name: &str) -> String {
    [if identity.scope().is_empty() { "" } else { OF_TENANT }, identity.scope(), name].concat()
}

pub(crate) fn decode(row: &Bytes) -> Option<Message> {
    Message::read(&mut FieldReader::new(row.strip_prefix(&[VERSION])?), row)
}

impl Retained {
    pub fn start(services: Arc<Services>) -> Self {
        let size = services.cluster.broker.metric("tidemark_mqtt_retained_bytes", "the size of all retained messages");
        let table = StateTable::start(services.cluster.clone(), TOPIC, size, Box::new(|_, _, _| {}));
        Self { services, table, next_purge: Mutex::new(Instant::now()) }
    }

    pub fn get(&self, identity: &Identity, name: &str) -> Option<Message> {
        decode(self.table.rows().get(&key(identity, name))?)
    }

    /// Looks for the next match behind the name in `cursor`, and moves the cursor, which becomes `None` at the end.
    pub fn step(&self, identity: &Identity, filter: &str, cursor: &mut Option<String>) -> Option<Message> {
        let (last, prefix, scope, rows) =
            (cursor.take()?, name::fixed_prefix(filter), key(identity, ""), self.table.rows());
        let from = if last.is_empty() {
            Bound::Included(key(identity, prefix.max(" ")))
        } else {
            Bound::Excluded(key(identity, &last))
        };
        let candidates = rows
            .range((from, Bound::Unbounded))
            .map_while(|(key, row)| Some((key.strip_prefix(&scope).filter(|name| name.starts_with(prefix))?, row)));
        let (_, (name, row)) =
            candidates.enumerate().find(|(count, (name, _))| *count == STEP_ROWS || name::matches(filter, name))?;
        *cursor = Some(name.to_owned());
        decode(row).filter(|_| name::matches(filter, name))
    }

    /// Commits a message as the retained one of its name. An empty payload deletes that.
    pub async fn store(&self, identity: &Identity, message: &Message) -> Result<Replacement> {
        let (name, mut row) = (&key(identity, &message.content.name), FieldWriter::default());
        row.byte(VERSION);
        message.write(&mut row);
        let value = (!message.content.payload.is_empty()).then(|| Bytes::from(row.finish()));
        let fits = || {
            let growth =
                value.as_ref().map_or(0, Bytes::len).saturating_sub(self.table.rows().get(name).map_or(0, Bytes::len));
            growth == 0 || identity.has_space(&self.table, OF_TENANT, self.services.config.retained_bytes_max, growth)
        };
        self.table.create().await?;
        if !fits() {
            self.remove_expired().await?;
            Reason::QuotaExceeded
                .unless(fits(), "the retained messages have reached tidemark.mqtt.retained.bytes.max; delete some")?;
        }
        self.table.refresh().await?;
        let old = self.table.rows().get(name).cloned();
        self.table.put(name.clone(), value.clone()).await?.await?;
        Ok(Replacement { key: name.clone(), old, new: value })
    }

    /// Brings back the earlier message, unless a later one has arrived.
    pub async fn undo(&self, Replacement { key, old, new }: Replacement) -> Result {
        let mut decide =
            |rows: &Rows| Vec::from_iter((rows.get(&key) == new.as_ref()).then(|| (key.clone(), old.clone())));
        Ok(self.table.update(&mut decide).await?)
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
