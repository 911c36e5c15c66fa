//! Lets a stopped topic be mirrored again.
//!
//! The command needs only the target. It declares a break, or it prepares an empty copy with one partition and the old
//! copy's settings. The mirror then claims the copy, and gives it the source's partitions and settings.

use tidemark_client::{
    Client,
    admin::{MirrorClaim, MirrorSource, MirrorState, MirroredTopic},
    wire::continuation::RESUME,
};

use super::error::{FailoverError, describe_copy, retry_if_fenced};
use crate::{
    Condition,
    exact::{REPLACED_BY, declare},
    lookup::{continuation_of, find_topic},
    permission::{PermissionContext, Side},
    settings::TopicSettings,
    status::{exact_details, new_source},
    store::{StateTopic, Store, copy_names::CopyNames},
};

/// What happens to the stopped copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resumption {
    /// Its records are deleted, and the new copy gets its name.
    Overwrite,
    /// It stays as it is, and the new copy gets this name.
    NewName(String),
}

/// A copy whose source has begun again.
struct Resumable {
    copy: MirroredTopic,
    store: Store,
    source: MirrorSource,
    /// Why it has stopped, or `None` if it has continued already.
    reason: Option<String>,
}

async fn resumable(target: &Client, topic: &str) -> Result<Resumable, FailoverError> {
    let copy = describe_copy(target, topic).await?;
    let store = Store::open(target, topic, &copy.source.cluster_id).await?;
    if let Some(name) = CopyNames::read(&store).await?.replacement(topic) {
        // That run may have been interrupted before its last step.
        stop_replaced(target, topic, name).await?;
        return Err(FailoverError::Refused(format!(
            "topic {topic} was already resumed as {name}, and gets no more records"
        )));
    }
    let values = store.topic.read_all(target).await?;
    let details = exact_details(copy.clone(), &values, target.environment().now_ms());
    let reason = match details.status.copy.state {
        MirrorState::Stopped(reason) => Some(reason),
        _ if details.condition == Condition::SourceMissing => None,
        MirrorState::Mirroring | MirrorState::Waiting if !continuation_of(target, topic).await?.breaks.is_empty() => {
            None
        }
        _ => return Err(FailoverError::Refused(format!("topic {topic} is not stopped, so nothing was changed"))),
    };
    let cluster_id = new_source(&copy, &values).unwrap_or(&copy.source.cluster_id).to_owned();
    let source = MirrorSource { cluster_id, topic_id: None, topic: copy.source.topic.clone() };
    Ok(Resumable { copy, store, source, reason })
}

/// Lets a stopped copy keep its name and its records, and get those of its present source after them. Returns false if it
/// does that already.
///
/// # Errors
/// The copy is not stopped, the target's release or feature level is too low, or a request failed.
pub async fn resume_continuing(target: &Client, topic: &str) -> Result<bool, FailoverError> {
    retry_if_fenced(|| declare_break(target, topic)).await
}

async fn declare_break(target: &Client, topic: &str) -> Result<bool, FailoverError> {
    let Resumable { copy, store, source, reason: Some(reason) } = resumable(target, topic).await? else {
        return Ok(false);
    };
    if target.admin().describe_continuations(&[topic]).await?.is_none() {
        return Err(FailoverError::Refused(format!(
            "topic {topic} cannot continue before its cluster runs Tidemark 0.2.0; upgrade it, or use --new-name or --overwrite"
        )));
    }
    declare(target, &store.topic, &copy, &source, RESUME, &reason).await?;
    Ok(true)
}

/// Copies the source from its beginning, in place of a copy that has stopped or has continued after a break.
///
/// # Errors
/// The copy has done neither, the new name is in use, or a request failed.
pub async fn resume(target: &Client, topic: &str, resumption: &Resumption) -> Result<(), FailoverError> {
    match resumption {
        Resumption::Overwrite => retry_if_fenced(|| overwrite(target, topic)).await,
        Resumption::NewName(name) => rename(target, topic, name).await,
    }
}

async fn overwrite(target: &Client, topic: &str) -> Result<(), FailoverError> {
    let Resumable { copy, store, source, .. } = resumable(target, topic).await?;
    let recreated = target.admin().recreate_mirror(&copy, &source, 1).await;
    recreated.requires(Side::Target, "Alter and Delete", topic)?;
    Ok(store.clear(copy.topic_id).await?)
}

async fn rename(target: &Client, topic: &str, name: &str) -> Result<(), FailoverError> {
    let Resumable { copy, store, source, .. } = retry_if_fenced(|| resumable(target, topic)).await?;
    if StateTopic::of(target, name).await? != store.topic {
        return Err(FailoverError::Refused(format!(
            "the state of {topic} is in topic {}, and that of {name} would not be; keep the prefix of the old name",
            store.topic.name()
        )));
    }
    create_replacement(target, &copy, name, source).await?;
    CopyNames::replace(&store, topic, name).await?;
    retry_if_fenced(|| stop_replaced(target, topic, name)).await
}

/// Stops a copy that has a replacement. The mirror looks for the new name only when it loses the old copy.
async fn stop_replaced(target: &Client, topic: &str, name: &str) -> Result<(), FailoverError> {
    let mut copy = describe_copy(target, topic).await?;
    if copy.state == MirrorState::Waiting {
        // A mirror may be about to claim it, and only a claimed copy can be stopped.
        let MirroredTopic { topic, source, partitions, epoch: known_epoch, .. } = copy.clone();
        let claim = MirrorClaim { topic, source, partitions, configs: Vec::new(), known_epoch };
        for (topic, claimed) in target.admin().claim_continued_mirrors(&[claim]).await? {
            copy = claimed.requires(Side::Target, "Create and Alter", &topic)?;
        }
    }
    if copy.state == MirrorState::Mirroring {
        target.admin().stop_mirror(topic, copy.epoch, &format!("{REPLACED_BY}{name}")).await?;
    }
    Ok(())
}

async fn create_replacement(
    target: &Client,
    old: &MirroredTopic,
    name: &str,
    source: MirrorSource,
) -> Result<(), FailoverError> {
    if find_topic(target, name).await.requires(Side::Target, "Create and Alter", name)?.is_some() {
        // An interrupted run of this command may have created it.
        let existing = target.admin().describe_mirrors(&[name]).await?;
        return match existing.iter().any(|copy| copy.source == source && copy.state == MirrorState::Mirroring) {
            true => Ok(()),
            false => Err(FailoverError::Refused(format!("topic {name} already exists; choose another name"))),
        };
    }
    let configs = TopicSettings::read(target, Side::Target, &old.topic).await?.overrides().into_iter().collect();
    let claim = MirrorClaim { topic: name.to_owned(), source, partitions: 1, configs, known_epoch: 0 };
    for (_, claimed) in target.admin().claim_mirrors(&[claim]).await? {
        claimed.requires(Side::Target, "Create and Alter", name)?;
    }
    Ok(())
}
