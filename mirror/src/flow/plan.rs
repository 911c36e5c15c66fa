//! Shows what a flow would change at its target, without writing anything.

use tidemark_client::{
    Isolation,
    admin::{Acl, ConfigOp},
};

use super::{acls, mm2_offsets::read_connect_offsets, settings};
use crate::{
    relay::{
        clients::{Clients, describe},
        config::FlowConfig,
        error::FlowError,
        state::State,
    },
    settings::TopicSettings,
};

/// The changes of one flow.
#[derive(Debug)]
pub struct Plan {
    /// The selected topics.
    pub topics: Vec<TopicPlan>,
    /// The ACLs that would be created, or why they could not be compared.
    pub acls: Result<Vec<Acl>, FlowError>,
}

/// The changes for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicPlan {
    /// The name at the source.
    pub topic: String,
    /// The name at the target.
    pub copy: String,
    /// How copying begins.
    pub action: TopicAction,
    /// The number of partitions that the copy has now.
    pub partitions_before: usize,
    /// The number of partitions that the copy will have.
    pub partitions: usize,
    /// The settings that change. `None` removes a setting.
    pub settings: Vec<(String, Option<String>)>,
}

/// How the copying of a topic begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicAction {
    /// The copy is created.
    Create,
    /// The records are appended to a topic that exists.
    Append,
    /// Copying continues at the stored positions.
    Continue,
    /// MirrorMaker 2 has copied the topic, and its positions have to be adopted first.
    Adopt,
}

/// Compares the source of a flow with its target.
///
/// # Errors
/// A cluster cannot be reached or refuses a request.
pub async fn plan(config: &FlowConfig) -> Result<Plan, FlowError> {
    let (source, target) = (Clients::connect(&config.source).await?, Clients::connect(&config.target).await?);
    let state = match target.find(&config.state_topic()).await? {
        Some(topic) => State::read(&target.consumer, &topic.name, Isolation::ReadCommitted).await?,
        None => State::default(),
    };
    let predecessor = read_connect_offsets(config, &target).await?;
    let (selected, _) = source.selected(&config.selection).await?;
    let names: Vec<String> = selected.keys().map(|name| config.selection.copy_of(name)).collect();
    let copies = describe(&target.admin, &names).await?;
    let mut topics = Vec::new();
    for ((topic, metadata), copy) in selected.into_iter().zip(names) {
        let (existing, positions) = (copies.get(&copy), state.positions_of(&copy));
        let action = match existing {
            None => TopicAction::Create,
            Some(existing) if positions.iter().any(|(_, position)| position.is_for(existing)) => TopicAction::Continue,
            Some(_) if positions.is_empty() && predecessor.contains_key(&topic) => TopicAction::Adopt,
            Some(_) => TopicAction::Append,
        };
        let wanted = TopicSettings::describe(&source.admin, &topic).await?;
        let mut settings = Vec::new();
        if existing.is_none() {
            settings.extend(settings::initial(config, &wanted).into_iter().map(|(name, value)| (name, Some(value))));
        } else if config.settings_interval.is_some() {
            for change in
                settings::changes(config, &wanted, None, &TopicSettings::describe(&target.admin, &copy).await?)
            {
                settings.push((change.name, if let ConfigOp::Set(value) = change.op { Some(value) } else { None }));
            }
        }
        settings.sort_unstable();
        let partitions_before = existing.map_or(0, |existing| existing.partitions.len());
        let partitions = partitions_before.max(metadata.partitions.len());
        topics.push(TopicPlan { topic, copy, action, partitions_before, partitions, settings });
    }
    let acls = match config.acls_interval {
        Some(_) => acls::missing(&source.admin, &target.admin, &config.selection).await.map_err(FlowError::from),
        None => Ok(Vec::new()),
    };
    Ok(Plan { topics, acls })
}
