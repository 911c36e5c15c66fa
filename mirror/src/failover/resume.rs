//! Lets a stopped topic be mirrored again, from the beginning of the log that the source has now.
//!
//! The command needs only the target. It prepares an empty copy with one partition and the old copy's settings; the
//! mirror then claims it and gives it the source's partitions and settings.

use tidemark_client::{
    Client,
    admin::{MirrorClaim, MirrorSource, MirrorState, MirroredTopic},
};

use super::error::{FailoverError, describe_copy};
use crate::{
    lookup::find_topic,
    permission::{PermissionContext, Side},
    settings::TopicSettings,
    status::new_source,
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

/// Resumes the mirroring of a stopped copy.
///
/// # Errors
/// The copy is not stopped, the new name is in use, or a request failed.
pub async fn resume(target: &Client, topic: &str, resumption: &Resumption) -> Result<(), FailoverError> {
    let copy = describe_copy(target, topic).await?;
    let store = Store::open(target, topic, &copy.source.cluster_id).await?;
    if let Some(name) = CopyNames::read(&store).await?.replacement(topic) {
        return Err(FailoverError::Refused(format!("topic {topic} was already resumed as {name}")));
    }
    let values = store.topic.read_all(target).await?;
    let cluster_id = match (&copy.state, new_source(&copy, &values)) {
        (MirrorState::Mirroring | MirrorState::Waiting | MirrorState::Stopped(_), Some(cluster)) => cluster,
        (MirrorState::Stopped(_), None) => &copy.source.cluster_id,
        _ => return Err(FailoverError::Refused(format!("topic {topic} is not stopped, so nothing was changed"))),
    };
    let source = MirrorSource { cluster_id: cluster_id.to_owned(), topic_id: None, topic: copy.source.topic.clone() };
    match resumption {
        Resumption::Overwrite => {
            let recreated = target.admin().recreate_mirror(&copy, &source, 1).await;
            recreated.requires(Side::Target, "Alter and Delete", topic)?;
            store.clear(copy.topic_id).await?;
        }
        Resumption::NewName(name) if StateTopic::of(target, name).await? != store.topic => {
            return Err(FailoverError::Refused(format!(
                "the state of {topic} is in topic {}, and that of {name} would not be; keep the prefix of the old name",
                store.topic.name()
            )));
        }
        Resumption::NewName(name) => {
            create_replacement(target, &copy, name, source).await?;
            CopyNames::replace(&store, topic, name).await?;
        }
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
