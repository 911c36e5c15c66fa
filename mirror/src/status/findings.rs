//! The problems and the losses of the copies in a cluster, as its brokers report them.

use tidemark_client::{Client, admin::MirrorState};

use super::{CopyDetails, relay, reported};
use crate::{
    Condition, Findings, Mode, StoreError,
    health::gap_loss,
    retention::retention_loss,
    store::{StateTopic, Store, copy_names::CopyNames},
};

/// Judges the named exact copies, which must share a state topic, or all relayed ones if `topics` is empty. It leaves out
/// those that the edge link reports on.
///
/// # Errors
/// A request failed.
pub async fn findings(target: &Client, topics: &[&str]) -> Result<Findings, StoreError> {
    let (copies, names) = match topics.first() {
        None => (relay::statuses(target, &[]).await?, None),
        Some(first) => {
            let store = Store::existing(target, StateTopic::of(target, first).await?, "");
            (reported(target, topics).await?, Some(CopyNames::read(&store).await?))
        }
    };
    let (mut found, existing) =
        (Findings::default(), if topics.is_empty() { target.admin().list_topics().await? } else { Vec::new() });
    for details in copies.iter().filter(|details| !details.is_of_link) {
        let (copy, name) = (&details.status.copy, &details.status.copy.topic);
        // The positions of relay mode outlast a copy.
        if details.status.mode == Mode::Relay && !existing.iter().any(|topic| topic.name == *name) {
            continue;
        }
        found.losses.extend(details.warning.as_ref().and_then(|warning| retention_loss(name, warning)));
        // Only a report shows that the copy is not one of the link's.
        let gaps = gap_loss(name, copy.topic_id, &details.status.gaps, &details.aborted_at_gaps);
        found.losses.extend(gaps.filter(|_| details.status.report.is_some()));
        if names.as_ref().is_none_or(|names| names.replacement(name).is_none()) {
            found.problems.extend(problem_of(details).map(|problem| format!("the copy {name} {problem}")));
        }
    }
    Ok(found)
}

fn problem_of(CopyDetails { status, condition, warning, .. }: &CopyDetails) -> Option<String> {
    let (name, is_exact) = (&status.copy.topic, status.mode == Mode::Exact);
    let keep = format!(
        "; if it is finished, `tidemark mirror promote {name} --now --to HOST:PORT` makes it an ordinary topic"
    );
    Some(match (&status.copy.state, condition) {
        (MirrorState::Writable, _) => return None,
        // A relayed copy is an ordinary topic, which stays in use after a migration.
        (_, Condition::Exited | Condition::SourceMissing) if !is_exact => return None,
        (MirrorState::Stopped(reason), Condition::SourceMissing) => format!("has stopped: {reason}{keep}"),
        (MirrorState::Stopped(reason), _) if is_exact => {
            format!("has stopped: {reason}; `tidemark mirror resume {name} --continue` continues it")
        }
        (MirrorState::Stopped(reason), _) => format!("has stopped: {reason}"),
        (MirrorState::Promoting, _) => {
            "is being promoted; run `tidemark mirror promote` again if it was interrupted".to_owned()
        }
        (MirrorState::Reversing, _) => {
            "is being reversed; run `tidemark mirror reverse` again if it was interrupted".to_owned()
        }
        (MirrorState::Waiting, _) if is_exact => format!("has no running mirror, so start that again{keep}"),
        (MirrorState::Waiting, _) => {
            "has no running mirror, so start that again; if it is finished, delete its topic whose name begins with mm2-positions".to_owned()
        }
        (MirrorState::Mirroring, _) => match status.report.as_ref().and_then(|report| report.trouble.as_ref()) {
            Some(trouble) => format!("is held up: {trouble}"),
            None => format!("has a warning: {}", warning.as_ref().filter(|warning| retention_loss(name, warning).is_none())?),
        },
    })
}
