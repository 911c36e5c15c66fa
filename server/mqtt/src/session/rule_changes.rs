//! Notices that the rules have changed, and keeps the former ones beside the sessions.
//!
//! Each broker has a row with its rules, and each replaced list of rules has one. Older releases ignore both.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_client::{
    RowChanges, Rows,
    admin::OffsetSpec,
    wire::{
        broker::{BrokerProblem, kind},
        health::{HealthSource, Loss},
    },
};
use tidemark_record::{FieldReader, fields::FieldWriter};
use tidemark_server_gateway::rows_under;

use super::{
    state::{read_offset, write_offset},
    store::{SessionStore, epoch_max},
};
use crate::{
    former_rules::{FormerRules, Offsets, RuleChange},
    refusal::Result,
    rules::Rules,
    table::Urgency,
};

const BROKER: &str = "b/";
const CHANGE: &str = "c/";
/// No session's row begins with this byte.
const VERSION: u8 = 0x80;
/// Closing a session whose broker has failed raises its epoch a little, and must not look like a connection.
const EPOCH_MARGIN: i64 = 1000;
/// Each delivered record is compared with all changes.
const CHANGES_MAX: usize = 32;

fn write_rules(rules: &Rules) -> FieldWriter {
    let mut out = FieldWriter::default();
    out.byte(VERSION);
    out.list(&rules.texts(), |out, text| out.text(text));
    out
}

fn read_rules(fields: &mut FieldReader<'_>) -> Option<Rules> {
    fields.byte().filter(|version| *version == VERSION)?;
    Rules::parse(&fields.list(2, FieldReader::text)?).ok()
}

fn encode(change: &RuleChange) -> Bytes {
    let mut out = write_rules(&change.rules);
    out.long(change.epoch_max);
    out.long(change.at_ms);
    out.list(&change.pending, |out, broker| out.int(*broker));
    [&change.starts, &change.ends]
        .into_iter()
        .for_each(|offsets| out.list(&Vec::from_iter(offsets.clone()), write_offset));
    out.finish().into()
}

fn decode(row: &Bytes) -> Option<RuleChange> {
    let fields = &mut FieldReader::new(row);
    Some(RuleChange {
        rules: read_rules(fields)?,
        epoch_max: fields.long()?,
        at_ms: fields.long()?,
        pending: fields.list(4, FieldReader::int)?,
        starts: fields.list(28, read_offset)?.into_iter().collect(),
        ends: fields.list(28, read_offset)?.into_iter().collect(),
    })
}

/// Follows a change of any row.
pub(super) fn observe(former: &FormerRules, key: &str, row: Option<&Bytes>) {
    if key.starts_with(CHANGE) {
        match row.and_then(decode) {
            Some(change) => former.0.write().insert(key.to_owned(), Arc::new(change)),
            None => former.0.write().remove(key),
        };
    }
}

impl SessionStore {
    /// Stores this broker's rules, after a start and after each change, as soon as there are sessions. A managed site
    /// always does, because it tells its core about the messages that have lost their rule.
    pub async fn record_rules(&self) -> Result {
        if self.exists() || tidemark_system::refusals::is_kept() {
            let (mut recorded, rules) = (self.recorded_rules.lock().await, self.services.rules());
            if recorded.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &rules)) {
                Box::pin(self.compare_rules(&rules)).await?;
                *recorded = Some(rules);
            }
        }
        Ok(())
    }

    /// Returns the other brokers of the cluster, each with its row.
    fn others<'a>(&'a self, rows: &'a Rows) -> impl Iterator<Item = (i32, &'a Bytes)> {
        let (broker, all) = (
            &self.services.cluster.broker,
            rows_under(rows, BROKER).filter_map(|(id, row)| Some((id.parse().ok()?, row))),
        );
        all.filter(|(id, _)| *id != broker.id() && broker.is_registered(*id))
    }

    async fn compare_rules(&self, rules: &Rules) -> Result {
        let cluster = &self.services.cluster;
        let (own_key, own_row) = (format!("{BROKER}{}", cluster.broker.id()), Bytes::from(write_rules(rules).finish()));
        self.table.refresh().await?;
        let last_row = self.table.rows().get(&own_key).filter(|row| **row != own_row).cloned();
        let mut replaced = None;
        if let Some((former, row)) = last_row.and_then(|row| Some((read_rules(&mut FieldReader::new(&row))?, row))) {
            replaced = Some((self.ends_of([&former, rules]).await?, former, row));
            tracing::info!(
                "the rules of --mqtt-map have changed; sessions still get the messages that wait in their former topics"
            );
        }
        let mut decide = |rows: &Rows| {
            let mut changes = self.settled_changes(rows);
            if let Some((ends, former, row)) = replaced.clone().filter(|_| rows.get(&own_key) != Some(&own_row)) {
                let mut known = rows_under(rows, CHANGE).filter_map(|(key, row)| Some((key.to_owned(), decode(row)?)));
                let (key, begun) = known.find(|(_, change)| change.pending.contains(&cluster.broker.id())).unzip();
                let epoch_max = epoch_max(rows).max(self.epoch_min()).saturating_add(EPOCH_MARGIN);
                let key = format!("{CHANGE}{}", key.unwrap_or_else(|| epoch_max.to_string()));
                let change = RuleChange {
                    rules: former,
                    epoch_max,
                    at_ms: cluster.now_ms(),
                    pending: self.others(rows).filter(|(_, own)| **own == row).map(|(id, _)| id).collect(),
                    starts: begun.map_or_else(|| ends.clone(), |change| change.starts),
                    ends,
                };
                changes.push((key, Some(encode(&change))));
            }
            changes.push((own_key.clone(), Some(own_row.clone())));
            changes
        };
        self.table.change(&mut decide, Urgency::Patient).await
    }

    /// Ends the changes that wait only for brokers which have been removed, and deletes the oldest ones.
    fn settled_changes(&self, rows: &Rows) -> RowChanges {
        let is_removed = |id: &i32| !self.services.cluster.broker.is_registered(*id);
        let settle = |(key, row)| {
            let change =
                decode(row).filter(|change| !change.pending.is_empty() && change.pending.iter().all(is_removed))?;
            Some(([CHANGE, key].concat(), Some(encode(&RuleChange { pending: Vec::new(), ..change }))))
        };
        let oldest = self.services.former_rules.all().iter().rev().nth(CHANGES_MAX).map(|change| change.epoch_max);
        let forgotten = rows_under(rows, CHANGE)
            .filter(|(_, row)| decode(row).is_some_and(|change| Some(change.epoch_max) <= oldest));
        rows_under(rows, CHANGE)
            .filter_map(settle)
            .chain(forgotten.map(|(key, _)| ([CHANGE, key].concat(), None)))
            .collect()
    }

    async fn ends_of(&self, lists: [&Rules; 2]) -> Result<Offsets> {
        let targets = lists.into_iter().flat_map(|rules| rules.targets("#"));
        let topics: std::collections::BTreeMap<_, _> =
            targets.flat_map(|target| self.services.topics(&target.topic)).collect();
        let partitions = topics.iter().flat_map(|(topic, view)| {
            (0..view.partitions).map(move |index| (topic.as_str(), index, OffsetSpec::Latest))
        });
        let asked: Vec<_> = partitions.collect();
        let listed = self.services.cluster.client.admin().list_offsets(&asked).await;
        listed
            .into_iter()
            .map(|(topic, index, listed)| Ok(((topics[&topic].id, index), listed?.offset.unwrap_or(0))))
            .collect()
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for SessionStore {
    fn problems(&self) -> Vec<BrokerProblem> {
        let (rows, own) = (self.table.rows(), write_rules(&self.services.rules()).finish());
        let differing = self.others(&rows).find(|(_, row)| **row != own);
        Vec::from_iter(differing.map(|(id, _)| {
            let message = format!("broker {id} has other rules for MQTT, so subscribers miss messages; start all brokers with the same --mqtt-map");
            BrokerProblem::new(kind::MQTT, message)
        }))
    }

    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}
