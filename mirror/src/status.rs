//! The state of a target's copies, from its metadata and from the last reports of their mirrors.

use tidemark_client::{
    Client, ClientError,
    admin::{MirrorState, MirroredTopic},
};

use crate::{
    Mode,
    history::{Gap, History},
    relay,
    report::Report,
    store::{self, Keys, StoreError, Values, with_prefix},
};

/// The state of one copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyStatus {
    /// The copy and its source.
    pub copy: MirroredTopic,
    /// Whether the topic is copied in exact or in relay mode.
    pub mode: Mode,
    /// The last report of its mirror, if there is one.
    pub report: Option<Report>,
    /// The offsets that the source deleted before they were copied, by partition.
    pub gaps: Vec<(i32, Gap)>,
}

/// Returns the state of the named copies, or of all copies if `topics` is empty.
///
/// # Errors
/// A request failed.
pub async fn status(target: &Client, topics: &[&str]) -> Result<Vec<CopyStatus>, StoreError> {
    let mut statuses = exact_statuses(target, topics).await?;
    if topics.is_empty() || statuses.len() < topics.len() {
        statuses.extend(relay::status::statuses(target, topics).await?);
    }
    Ok(statuses)
}

async fn exact_statuses(target: &Client, topics: &[&str]) -> Result<Vec<CopyStatus>, StoreError> {
    let copies = match target.admin().describe_mirrors(topics).await {
        Err(ClientError::UnsupportedVersion { .. }) => Vec::new(),
        copies => copies?,
    };
    if copies.is_empty() {
        return Ok(Vec::new());
    }
    let values = store::read_all(target).await?;
    Ok(copies.into_iter().map(|copy| status_of(copy, &values)).collect())
}

fn status_of(mut copy: MirroredTopic, values: &Values) -> CopyStatus {
    let keys = Keys::of(&copy);
    let report = values.get(&keys.report()).and_then(Report::from_json);
    let gaps_of = |partition| {
        let history = values.get(&keys.history(partition)).and_then(History::from_json).unwrap_or_default();
        history.gaps().iter().map(|gap| (partition, *gap)).collect::<Vec<_>>()
    };
    let gaps = (0..copy.partitions).flat_map(gaps_of).collect();
    if let (MirrorState::Mirroring | MirrorState::Waiting, Some(cluster)) = (&copy.state, new_source(&copy, values)) {
        copy.state = MirrorState::Stopped(format!(
            "the mirror now reads from cluster {cluster}: the source's disk was replaced, or two sources share a prefix"
        ));
    }
    CopyStatus { copy, mode: Mode::Exact, report, gaps }
}

/// Returns the id of another cluster whose mirror has tried to feed the copy since the copy's own mirror last reported.
///
/// This state is not in the metadata, because a misconfigured second edge must not be able to stop a working mirror.
pub(crate) fn new_source<'a>(copy: &MirroredTopic, values: &'a Values) -> Option<&'a str> {
    let reports = with_prefix(values, format!("{}/", copy.topic_id))
        .filter_map(|(key, value)| Some((Report::from_json(value)?.at_ms, key.strip_suffix("/report")?)));
    reports.max().map(|(_, cluster)| cluster).filter(|cluster| *cluster != copy.source.cluster_id)
}
