//! Reports committed positions to a Tidemark source, which releases records held by `tidemark.hold.until.mirrored`.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use tidemark_client::ClientError;
use tokio::time::sleep;
use uuid::Uuid;

use super::schedule::Schedule;
use crate::{hold::Holds, relay::session::Session, settings::TopicSettings};

const INTERVAL: Duration = Duration::from_secs(2);
/// A topic's setting is read again after this many rounds.
const ROUNDS_PER_CHECK: usize = 15;

pub(super) async fn run(session: &Session<'_>) -> ! {
    let source = &session.source.admin;
    if let Err(ClientError::UnsupportedVersion { .. }) = source.describe_mirrors(&["?"]).await {
        std::future::pending::<!>().await
    }
    let mut schedule = Schedule::new("find out which topics hold records", INTERVAL, &session.config.target);
    let (mut holds, mut is_held) = (Holds::default(), BTreeMap::new());
    loop {
        for _ in 0..ROUNDS_PER_CHECK {
            let mut result = Ok(());
            for ((id, topic), offsets) in committed(session) {
                if let Entry::Vacant(unknown) = is_held.entry(id) {
                    let settings = TopicSettings::describe(source, &topic).await;
                    result = result.and(settings.map(|settings| _ = unknown.insert(settings.hold_bytes().is_some())));
                }
                if is_held.get(&id) == Some(&true) {
                    holds.report(&topic, id, offsets);
                }
                while let Some(release) = holds.next() {
                    let (topic, result) = release.send(source).await;
                    holds.on_released(&topic, result);
                }
            }
            schedule.pause_after(result);
            sleep(INTERVAL).await;
        }
        is_held.retain(|_, is_held| *is_held);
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
