//! Reports committed positions to a Tidemark source, which releases records held by `tidemark.hold.until.mirrored`.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use tidemark_client::ClientError;
use tokio::time::sleep;
use uuid::Uuid;

use super::{schedule::Schedule, settings};
use crate::relay::session::Session;

const INTERVAL: Duration = Duration::from_secs(2);
/// A topic's setting is read again after this many rounds.
const ROUNDS_PER_CHECK: usize = 15;
const HOLD: &str = "tidemark.hold.until.mirrored";

/// The offsets that were last reported for each topic, or `None` for a topic without a hold.
type ReportedOffsets = BTreeMap<Uuid, Option<Vec<i64>>>;

pub(super) async fn run(session: &Session<'_>) -> Infallible {
    if let Err(ClientError::UnsupportedVersion { .. }) = session.source.admin.describe_mirrors(&["?"]).await {
        return std::future::pending().await;
    }
    let (mut schedule, mut reported) =
        (Schedule::new("release held records at the source", INTERVAL, &session.config.target), ReportedOffsets::new());
    loop {
        for _ in 0..ROUNDS_PER_CHECK {
            let mut result = Ok(());
            for ((id, topic), offsets) in committed(session) {
                let released = release(session, (id, &topic), offsets, &mut reported).await;
                result = result.and(released);
            }
            schedule.pause_after(result);
            sleep(INTERVAL).await;
        }
        reported.retain(|_, offsets| offsets.is_some());
    }
}

fn committed(session: &Session<'_>) -> BTreeMap<(Uuid, String), Vec<i64>> {
    let mut topics = BTreeMap::<_, Vec<i64>>::new();
    for partition in session.table.lock().values() {
        if let Some(id) = partition.source.id {
            // The offsets of a stopped copy do not describe the records that the source has now.
            let offset = if partition.position.stopped.is_some() { 0 } else { partition.committed_offset };
            topics.entry((id, partition.source.name.clone())).or_default().push(offset);
        }
    }
    topics
}

async fn release(
    session: &Session<'_>,
    (id, topic): (Uuid, &str),
    offsets: Vec<i64>,
    reported: &mut ReportedOffsets,
) -> Result<(), ClientError> {
    let admin = &session.source.admin;
    let is_held = match reported.get(&id) {
        Some(Some(last)) if *last == offsets => return Ok(()),
        Some(last) => last.is_some(),
        None => settings::value(&settings::describe(admin, topic).await?, HOLD)
            .is_some_and(|on| on.eq_ignore_ascii_case("true")),
    };
    if is_held {
        admin.report_mirrored(&[(id, offsets.clone())]).await?;
    }
    reported.insert(id, is_held.then_some(offsets));
    Ok(())
}
