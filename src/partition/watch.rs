//! Starts partition moves and waits for them. The callers choose the new replicas.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use tidemark_client::{
    Admin, ClientError, KafkaError,
    admin::{LogDir, OngoingMove, PartitionMove},
    wire::broker::kind,
};
use tidemark_operations::health::Descriptions;
use tokio::time::Instant;

use crate::{
    connect::BROKER_TIMEOUT,
    failure::Failure,
    output::{self, ids},
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// An unchanged report is printed again only after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);
/// How long the cluster may be unreachable before the command gives up.
const UNREACHABLE_MAX: Duration = Duration::from_secs(60);
const NEEDED: &str = "which is down; a move needs most of the old replicas, so start it even if its disk is lost";

/// Fails if a broker that gets partitions might apply a shorter retention to them.
pub(crate) fn check_retention(descriptions: &Descriptions) -> Result<(), Failure> {
    match descriptions.retention_conflict() {
        Some(conflict) => Err(Failure::new("moving partitions could delete their records").next(conflict)),
        None => Ok(()),
    }
}

/// Starts all moves. If any is rejected, this prints its error and fails.
pub(crate) async fn begin(admin: &Admin, moves: &[PartitionMove]) -> Result<(), Failure> {
    let mut failed = false;
    for (_, _, outcome) in admin.alter_partition_reassignments(moves).await? {
        if let Err(error) = outcome {
            failed = true;
            Failure::from(error).print();
        }
    }
    if failed { Err(Failure::already_reported()) } else { Ok(()) }
}

/// Waits until all moves are complete and prints their progress, to stderr with `--json`.
pub(crate) async fn watch(admin: &Admin, moves: &[PartitionMove], as_json: bool) -> Result<(), Failure> {
    let print_line = output::progress_printer(as_json);
    let mut open: Vec<&PartitionMove> = moves.iter().collect();
    let (mut reported, mut answered) = (Instant::now(), Instant::now());
    let (mut last_report, mut printed) = (Vec::new(), Instant::now());
    loop {
        match poll_moves(admin, &open).await {
            Ok((done, ongoing)) => {
                answered = Instant::now();
                for (index, brokers) in done.into_iter().rev() {
                    let PartitionMove { topic, partition, .. } = open.remove(index);
                    let state = if brokers.is_empty() {
                        "deleted meanwhile".to_owned()
                    } else {
                        format!("done, on {}", ids(&brokers))
                    };
                    let text = format!("partition {topic}-{partition}: {state}");
                    output::result(as_json, &moved(topic, *partition, &brokers, true), &text)?;
                }
                if open.is_empty() {
                    return Ok(());
                }
                if reported.elapsed() > REPORT_INTERVAL {
                    reported = Instant::now();
                    let report = progress(admin, &ongoing, &open).await;
                    if report != last_report || printed.elapsed() > REPEAT_INTERVAL {
                        report.iter().try_for_each(|line| print_line(line))?;
                        (last_report, printed) = (report, Instant::now());
                    }
                }
            }
            // Brokers may restart during a move, so errors are tolerated for a while.
            Err(error) if answered.elapsed() > UNREACHABLE_MAX => {
                return Err(Failure::from(error).next("the moves continue; `tidemark cluster status` shows them"));
            }
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

type Done = Vec<(usize, Vec<i32>)>;

/// Returns the indexes of the completed moves in ascending order with their replicas, and the moves still in progress.
async fn poll_moves(admin: &Admin, open: &[&PartitionMove]) -> Result<(Done, Vec<OngoingMove>), ClientError> {
    let ongoing = admin.list_partition_reassignments().await?;
    let mut names: Vec<&str> = open.iter().map(|one| one.topic.as_str()).collect();
    names.dedup();
    let described = admin.describe_topics(&names).await?;
    let mut done = Done::new();
    for (index, one) in open.iter().enumerate() {
        if ongoing.iter().any(|other| other.topic == one.topic && other.partition == one.partition) {
            continue;
        }
        let topic = described.iter().find(|(name, _)| *name == one.topic);
        let is_deleted = |error: &ClientError| {
            error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
        };
        done.extend(matches!(topic, Some((_, Err(error))) if is_deleted(error)).then(|| (index, Vec::new())));
        let Some((_, Ok(topic))) = topic else { continue };
        let Some(partition) = topic.partition(one.partition) else { continue };
        // The broker that responded may not know about the move yet.
        if one.brokers.as_ref().is_none_or(|brokers| *brokers == partition.replicas) {
            done.push((index, partition.replicas.clone()));
        }
    }
    Ok((done, ongoing))
}

/// Returns lines with the bytes that each new replica has copied, and the brokers that a move waits for.
async fn progress(admin: &Admin, ongoing: &[OngoingMove], open: &[&PartitionMove]) -> Vec<String> {
    // A broker may be restarting. The next report tries again.
    let Ok(dirs) = admin.describe_all_log_dirs(BROKER_TIMEOUT).await else { return Vec::new() };
    let held: BTreeMap<i32, Option<Vec<LogDir>>> = dirs.into_iter().map(|(broker, dirs)| (broker, dirs.ok())).collect();
    let brokers = admin.describe_cluster().await.map(|cluster| cluster.brokers).unwrap_or_default();
    let descriptions = Descriptions::query(admin, &brokers).await;
    let is_full = |broker| descriptions.problems().any(|(id, problem)| id == broker && problem.kind == kind::DISK);
    let mine =
        |one: &&OngoingMove| open.iter().any(|other| other.topic == one.topic && other.partition == one.partition);
    let mut lines = Vec::new();
    for one in ongoing.iter().filter(mine) {
        let bytes = |broker: &i32| {
            let replicas = held.get(broker).into_iter().flatten().flatten().flat_map(|dir| &dir.replicas);
            let mut replicas = replicas.filter(|replica| replica.topic == one.topic);
            replicas.find(|replica| replica.partition == one.partition).map_or(0, |replica| replica.size_bytes)
        };
        let old = || one.replicas.iter().copied().filter(|broker| !one.adding.contains(broker));
        let down: Vec<i32> = old().filter(|broker| !held.contains_key(broker)).collect();
        if let Some(broker) = down.first().filter(|_| down.len() * 2 >= old().count()) {
            lines.push(format!("partition {}-{}: waits for broker {broker}, {NEEDED}", one.topic, one.partition));
            continue;
        }
        let whole = one.replicas.iter().map(bytes).max().unwrap_or(0);
        let stay = one.replicas.iter().filter(|broker| !one.removing.contains(broker));
        let progress = stay.filter_map(|broker| match held.get(broker) {
            None => Some(format!("waits for broker {broker}, which is down")),
            Some(None) => Some(format!("waits for broker {broker}, which does not answer")),
            Some(_) if one.adding.contains(broker) && is_full(*broker) => {
                Some(format!("waits for space on the disk of broker {broker}"))
            }
            Some(_) if one.adding.contains(broker) => {
                Some(format!("broker {broker} has {} of {whole} bytes", bytes(broker)))
            }
            Some(_) => None,
        });
        let gone = (!one.removing.is_empty()).then(|| format!("{} will be removed", ids(&one.removing)));
        let parts: Vec<String> = progress.chain(gone).collect();
        lines.push(format!("partition {}-{}: {}", one.topic, one.partition, parts.join(", ")));
    }
    lines
}

/// Describes a move as JSON.
pub(crate) fn moved(topic: &str, partition: i32, brokers: &[i32], done: bool) -> Value {
    json!({ "topic": topic, "partition": partition, "replicas": brokers, "done": done })
}
