//! Notes the metadata, the offsets of the groups and the ends of all partitions, while no transaction commits.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use tidemark_client::{
    Admin, Client, ClientError, KafkaError,
    admin::OffsetSpec,
    error::Subject,
    wire::{
        backup::{ExportedTopic, PauseCommitsRequest},
        continuation::Continuation,
        own_topics::{TRANSACTIONS, is_backed_up, is_state},
    },
};
use tokio::time::{Instant, sleep};

use super::{
    Manifest,
    manifest::{Group, Partition, Topic},
    retry::run_all,
};
use crate::{
    OperationError,
    error::{Result, refused},
    group::SHARE,
};

/// The brokers end a pause by themselves if it is not extended within this time.
const PAUSE_MS: i32 = 5000;
const EXTEND_EVERY: Duration = Duration::from_secs(1);
/// An attempt that takes longer is given up, so that commits do not time out.
const PAUSE_MAX: Duration = Duration::from_secs(15);

struct Pause {
    /// It has its own connections, on which nothing else can delay it.
    admin: Admin,
    id: i64,
    brokers: Vec<i32>,
}

/// Returns an error after which the snapshot is tried again.
fn disturbed(cause: &str) -> OperationError {
    let error = KafkaError::new(KafkaError::REQUEST_TIMED_OUT).with_message(Some(cause));
    ClientError::Kafka { subject: Subject::Cluster, error }.into()
}

impl Pause {
    /// Returns whether the pause was in force everywhere, and the number of coordinators without a commit under way.
    async fn set(&self, duration_ms: i32) -> Result<(bool, usize)> {
        let (mut has_held, mut quiet) = (true, std::collections::BTreeSet::new());
        let calls = self
            .brokers
            .iter()
            .map(|id| self.admin.pause_commits(*id, PauseCommitsRequest { pause_id: self.id, duration_ms }));
        for response in futures_util::future::join_all(Vec::from_iter(calls)).await {
            let response = response?;
            has_held &= response.was_paused;
            quiet.extend(response.quiet_partitions);
        }
        Ok((has_held, quiet.len()))
    }

    async fn extend(&self, duration_ms: i32) -> Result<usize> {
        let (has_held, quiet) = self.set(duration_ms).await?;
        if has_held { Ok(quiet) } else { Err(disturbed("a broker has ended the pause of commits early")) }
    }

    /// Resolves only with an error.
    async fn keep(&self) -> Result<Manifest> {
        let began = Instant::now();
        while began.elapsed() < PAUSE_MAX {
            sleep(EXTEND_EVERY).await;
            self.extend(PAUSE_MS).await?;
        }
        Err(disturbed("the offsets were not read within 15 seconds; `tidemark cluster status --check` may show why"))
    }
}

async fn brokers(admin: &Admin) -> Result<Vec<i32>> {
    Ok(admin.describe_cluster().await?.brokers.iter().map(|broker| broker.id).collect())
}

/// Returns a manifest without a number and without files.
pub(super) async fn snapshot(client: &Client) -> Result<Manifest> {
    let admin = client.with_own_connections().admin();
    // Commits must not wait for an attempt that cannot succeed.
    for topic in crate::topic::all_topics(&admin).await? {
        if let Some(one) = topic.partitions.iter().find(|one| one.leader.is_none()) {
            return Err(disturbed(&format!(
                "partition {}-{} has no leader, so the backup would be incomplete",
                topic.name, one.partition
            )));
        }
    }
    let pause = Pause { id: client.environment().random().u64() as i64, brokers: brokers(&admin).await?, admin };
    let noted = match pause.set(PAUSE_MS).await {
        Ok(_) => tokio::select! {
            noted = note(client, &pause) => noted,
            failed = pause.keep() => failed,
        },
        Err(error) => Err(error),
    };
    let ended = pause.extend(0).await;
    let (manifest, _) = (noted?, ended?);
    let has_new = brokers(&pause.admin).await?.iter().any(|id| !pause.brokers.contains(id));
    if has_new { Err(disturbed("a broker has started meanwhile")) } else { Ok(manifest) }
}

async fn note(client: &Client, pause: &Pause) -> Result<Manifest> {
    let admin = client.admin();
    let continuations = admin.describe_continuations(&[]).await?;
    let exported = admin.export_metadata().await?;
    let being_restored = admin.topics_being_restored().await?;
    let coordinators =
        exported.topics.iter().find(|topic| topic.name == TRANSACTIONS.name).map_or(0, |topic| topic.partitions);
    while pause.extend(PAUSE_MS).await? < coordinators as usize {
        sleep(Duration::from_millis(5)).await;
    }
    // Whatever holds a position comes before the records, so that no position is beyond the end of its partition.
    let mut groups = groups(&admin, &exported.topics).await?;
    let is_kept = |topic: &ExportedTopic| is_backed_up(&topic.name);
    let empty = |ExportedTopic { name, id, partitions, is_volatile }| Topic {
        name,
        id: id.to_string(),
        is_volatile,
        partitions: vec![Partition::default(); partitions.clamp(0, u16::MAX.into()) as usize],
    };
    let mut topics: Vec<_> = exported.topics.into_iter().filter(is_kept).map(empty).collect();
    for has_state in [true, false] {
        note_bounds(&admin, topics.iter_mut().filter(|topic| is_state(&topic.name) == has_state).collect()).await?;
    }
    // The metadata must say where the records up to these ends have come from.
    let maps = |all: Option<Vec<Continuation>>| Vec::from_iter(all.into_iter().flatten().map(|one| one.maps));
    if maps(admin.describe_continuations(&[]).await?) != maps(continuations) {
        return Err(disturbed("a copy has continued after a break meanwhile"));
    }
    groups.sort_by(|one, other| one.name.cmp(&other.name));
    groups.retain(|group| !group.offsets.is_empty());
    Ok(Manifest {
        number: 0,
        id: client.environment().random().uuid().to_string(),
        time_ms: client.environment().now_ms(),
        cluster_id: exported.cluster_id,
        metadata: BASE64_STANDARD.encode(exported.metadata),
        topics,
        groups,
        losses: being_restored.iter().map(|name| format!("topic {name}, which was being restored")).collect(),
        being_restored,
        ..Manifest::default()
    })
}

async fn groups(admin: &Admin, topics: &[ExportedTopic]) -> Result<Vec<Group>> {
    let is_kept = |name: &String, index: i32| {
        is_backed_up(name)
            && topics.binary_search_by(|topic| topic.name.cmp(name)).is_ok_and(|place| index < topics[place].partitions)
    };
    let listed = admin.list_groups().await?.into_iter();
    let mut groups: Vec<_> = listed
        .map(|one| Group {
            name: one.group,
            is_queue: one.protocol_type == SHARE,
            offsets: Vec::new(),
            states: Vec::new(),
        })
        .collect();
    let mut jobs = Vec::new();
    for Group { name, is_queue, offsets, states } in &mut groups {
        jobs.push(async move {
            if *is_queue {
                for one in admin.export_queue(name).await?.into_iter().filter(|one| is_kept(&one.topic, one.partition))
                {
                    offsets.push((one.topic, one.partition, one.offset, String::new()));
                    states.push(BASE64_STANDARD.encode(one.state));
                }
            } else {
                let found =
                    admin.group_offsets(name).await?.into_iter().filter(|one| is_kept(&one.topic, one.partition));
                offsets.extend(found.map(|one| (one.topic, one.partition, one.offset, one.metadata)));
            }
            Ok(())
        });
    }
    run_all(jobs).await?;
    Ok(groups)
}

async fn note_bounds(admin: &Admin, mut topics: Vec<&mut Topic>) -> Result {
    for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
        let all: Vec<_> = topics
            .iter()
            .flat_map(|topic| (0..topic.partitions.len() as i32).map(|index| (&*topic.name, index, spec)))
            .collect();
        let mut listed = admin.list_offsets(&all).await.into_iter();
        for Topic { is_volatile, partitions, .. } in topics.iter_mut().map(|topic| &mut **topic) {
            for (partition, (name, index, found)) in partitions.iter_mut().zip(&mut listed) {
                partition.end = found?
                    .offset
                    .ok_or_else(|| refused(format!("partition {name}-{index} reports no offset"), "try again"))?;
                if spec == OffsetSpec::Earliest || *is_volatile {
                    partition.start = partition.end;
                }
            }
        }
    }
    Ok(())
}
