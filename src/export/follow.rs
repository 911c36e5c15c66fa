//! Repeats the rounds of an incremental export.

use std::{collections::HashSet, path::Path, time::Duration};

use indicatif::HumanDuration;
use tidemark_client::{Client, admin::ConfigResource};
use tidemark_export::{directory::Directory, files::Files};
use tidemark_table::{ExportError, topics_matching};
use tokio::time::{Instant, sleep, sleep_until};

use crate::{failure::Failure, output};

/// Begins a round `every` so often, or `after_failure` if the last one has failed. It returns only with an error.
pub(super) async fn follow(
    mut directory: Directory<impl Files>,
    path: &Path,
    every: Duration,
    after_failure: Duration,
) -> Result<(), Failure> {
    let (client, pattern) = (directory.client.clone(), directory.pattern.clone());
    let lacks_topics = async || matches!(topics_matching(&client, &pattern).await, Err(ExportError::NoTopic(_)));
    if lacks_topics().await {
        output::note(&format!("no topic matches {pattern} yet, so the export waits for one"));
        while lacks_topics().await {
            sleep(after_failure).await;
        }
    }
    let (mut begun, mut pause, mut checked) = (Instant::now(), every, HashSet::new());
    directory.round(true).await?;
    output::note(&format!("{} is up to date; new records follow every {every:?}", path.display()));
    loop {
        let mut topics = topics_matching(&client, &pattern).await.unwrap_or_default();
        topics.retain(|topic| checked.insert(topic.clone()));
        warn_of_short_retention(&client, topics, every).await;
        sleep_until(begun + pause.min(Duration::from_secs(365 * 86_400))).await;
        (begun, pause) = (Instant::now(), every);
        match directory.round(false).await {
            // The files are the state, so the next round loses nothing.
            Err(failure) if failure.is_temporary() => {
                output::note(&format!("{failure}\n  the next round tries again"));
                pause = after_failure;
            }
            result => result?,
        }
    }
}

/// An export needs no permission for the settings, so it goes on if it cannot read them.
async fn warn_of_short_retention(client: &Client, topics: Vec<String>, every: Duration) {
    for topic in topics {
        let Ok(described) = client.admin().describe_configs(&[ConfigResource::Topic(topic.clone())]).await else {
            return;
        };
        let mut settings = described.into_iter().flat_map(|(_, settings)| settings.unwrap_or_default());
        let ms = settings.find(|entry| entry.name == "retention.ms").and_then(|entry| entry.value?.parse().ok());
        if let Some(retention) = ms.map(Duration::from_millis).filter(|retention| *retention / 2 < every) {
            let retention = HumanDuration(retention);
            return output::note(&format!(
                "warning: topic {topic} keeps records for only {retention}, so they may be deleted between two rounds; lower --every"
            ));
        }
    }
}
