//! Takes over the positions of a stopped MirrorMaker 2.
//!
//! MirrorMaker 2 stores its offsets only once a minute by default, so after a crash a copy holds more than they say.
//! The real end is found by matching the records of the copy with those of the source, from the latest offset sync on.

use std::ops::Range;

use tidemark_client::{Client, Isolation, ReadError};

use crate::{
    FlowConfig, FlowError,
    flow::{
        mm2_offsets::{read_connect_offsets, read_offset_syncs},
        run::take_over,
    },
    lookup::{has_code, readable_offsets},
    relay::{
        clients::Clients,
        offset_map::Span,
        position::Position,
        records::{RecordRange, digest},
        state::State,
    },
    settings::TopicSettings,
};

/// The position that was taken over for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adoption {
    /// The name at the target.
    pub copy: String,
    /// The partition.
    pub partition: i32,
    /// The source offset at which MirrorMaker 2 would have continued, if it stored one.
    pub stored_offset: Option<i64>,
    /// The source offset at which the mirror continues.
    pub next_offset: i64,
}

/// Stores a position for every partition that MirrorMaker 2 has copied and that has none yet, all in one transaction.
/// With `trust_stored`, a partition whose records cannot be matched gets MirrorMaker 2's stored offset. `progress`
/// receives the name of each copy before it is examined.
///
/// # Errors
/// MirrorMaker 2 is still running or never ran, the end of a copy cannot be found in its source, or a request failed.
pub async fn adopt(
    config: &FlowConfig,
    trust_stored: bool,
    progress: impl Fn(&str),
) -> Result<Vec<Adoption>, FlowError> {
    let (source, target) = (Clients::connect(&config.source).await?, Clients::connect(&config.target).await?);
    require_stopped(config, &target).await?;
    let stored = read_connect_offsets(config, &target).await?;
    let syncs = read_offset_syncs(config, &source, &target, &|_, _, _| true).await?;
    let mut producer = take_over(config, &target).await?;
    let existing = State::read(&target.consumer, &config.state_topic(), Isolation::ReadUncommitted).await?;
    let (mut change, mut adoptions) = (State::default(), Vec::new());
    for (name, topic) in source.selected(&config.selection).await?.0 {
        let Some(copy) = target.find(&config.selection.copy_of(&name)).await? else { continue };
        progress(&copy.name);
        let with_timestamps = TopicSettings::describe(&target.admin, &copy.name).await?.keeps_timestamps();
        for partition in 0..topic.partitions.len().min(copy.partitions.len()) as i32 {
            let key = (copy.name.clone(), partition);
            if existing.positions.contains_key(&key) {
                continue;
            }
            let stored_offset = stored.get(&name).and_then(|offsets| offsets.get(&partition)).copied();
            let sync = syncs.get(&key).and_then(|syncs| syncs.spans().last()).copied();
            let logs = Logs {
                source: Log::open(&source.consumer, &name, partition).await?,
                copy: Log::open(&target.consumer, &copy.name, partition).await?,
                with_timestamps,
            };
            // If MirrorMaker 2 has stored the end of the source, it cannot have copied more.
            let is_complete = stored_offset.is_some_and(|offset| offset >= logs.source.range.end);
            let last = match logs.last_copied(sync).await? {
                Match::Last(last) => last,
                Match::Foreign(_) if is_complete || trust_stored => None,
                Match::Foreign(offset) => return Err(unmatched(&copy.name, partition, offset)),
            };
            let Some(next_offset) = stored_offset.max(last.map(Span::source_end)) else { continue };
            let position =
                Position::new(&source.cluster_id, &topic, &copy, next_offset, source.consumer.environment().now_ms());
            // MirrorMaker 2's offset syncs and checkpoints stay valid. `verify` begins after its records.
            change.positions.insert(key, Position { since_ms: 0, last, ..position });
            adoptions.push(Adoption { copy: copy.name.clone(), partition, stored_offset, next_offset });
        }
    }
    change.commit(&mut producer, &config.state_topic()).await?;
    Ok(adoptions)
}

fn unmatched(copy: &str, partition: i32, offset: i64) -> FlowError {
    FlowError::Conflict(format!(
        "the record at offset {offset} of {copy}-{partition} is not in the source, so the end of the copy is unknown and \
         nothing was adopted; if MirrorMaker 2 was stopped cleanly, repeat the command with --trust-stored-offsets"
    ))
}

async fn require_stopped(config: &FlowConfig, target: &Clients) -> Result<(), FlowError> {
    let Some(predecessor) = &config.predecessor else { return Ok(()) };
    let (group, topic, cluster) = (&predecessor.group, &predecessor.offsets_topic, &config.target.alias);
    if target.find(topic).await?.is_none() {
        return Err(FlowError::Conflict(format!(
            "cluster {cluster} has no topic {topic}, so there are no offsets of MirrorMaker 2 to adopt; check the cluster \
             aliases, or name its topic with {cluster}.offset.storage.topic"
        )));
    }
    match target.admin.describe_groups(&[group]).await.pop() {
        Some((_, Ok(described))) if !described.members.is_empty() => Err(FlowError::Conflict(format!(
            "MirrorMaker 2 is still running: its group {group} has members at cluster {cluster}; stop all its processes, \
             wait 10 seconds and try again"
        ))),
        Some((_, Err(error))) if !has_code(&error, tidemark_client::KafkaError::GROUP_ID_NOT_FOUND) => {
            Err(error.into())
        }
        _ => Ok(()),
    }
}

/// One partition of one cluster, up to its high watermark.
struct Log<'a> {
    client: &'a Client,
    topic: &'a str,
    partition: i32,
    range: Range<i64>,
}

impl<'a> Log<'a> {
    async fn open(client: &'a Client, topic: &'a str, partition: i32) -> Result<Self, ReadError> {
        Ok(Self {
            client,
            topic,
            partition,
            range: readable_offsets(client, topic, partition, Isolation::ReadUncommitted).await?,
        })
    }

    fn read_from(&self, offset: i64) -> RecordRange<'a> {
        RecordRange::new(self.client, self.topic, self.partition, offset.max(self.range.start)..self.range.end)
    }
}

enum Match {
    /// The last record that was copied, if any.
    Last(Option<Span>),
    /// The offset of a record of the copy that the source does not have.
    Foreign(i64),
}

struct Logs<'a> {
    source: Log<'a>,
    copy: Log<'a>,
    with_timestamps: bool,
}

impl Logs<'_> {
    async fn last_copied(&self, sync: Option<Span>) -> Result<Match, ReadError> {
        let mut last = None;
        if let Some(sync) = sync
            && self.is_plausible(sync).await?
        {
            last = Some(sync);
        }
        // MirrorMaker 2 copies aborted records unless it runs exactly once, so they may or may not be in the copy.
        let mut source = self.source.read_from(last.map_or(0, Span::source_end)).with_uncommitted();
        let mut copy = self.copy.read_from(last.map_or(0, Span::target_end));
        while let Some(copied) = copy.next().await? {
            let wanted = digest(&copied, self.with_timestamps);
            loop {
                let Some(original) = source.next().await? else { return Ok(Match::Foreign(copied.offset)) };
                if digest(&original, self.with_timestamps) == wanted {
                    last = Some(Span { source: original.offset, target: copied.offset, count: 1 });
                    break;
                }
            }
        }
        Ok(Match::Last(last))
    }

    /// Checks an offset sync against the records, if they still exist. It may describe a topic that was deleted since.
    async fn is_plausible(&self, sync: Span) -> Result<bool, ReadError> {
        if sync.source_end() > self.source.range.end || sync.target_end() > self.copy.range.end {
            return Ok(false);
        }
        let original = self.source.read_from(sync.source).with_uncommitted().next().await?;
        let copied = self.copy.read_from(sync.target).next().await?;
        let both = original.filter(|one| one.offset == sync.source).zip(copied.filter(|one| one.offset == sync.target));
        Ok(both.is_none_or(|(one, other)| digest(&one, self.with_timestamps) == digest(&other, self.with_timestamps)))
    }
}
