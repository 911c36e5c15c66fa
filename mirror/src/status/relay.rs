//! The status of relayed copies, from the state topics of their flows.

use std::collections::BTreeSet;

use tidemark_client::{
    Client, ReadError,
    admin::{MirrorSource, MirrorState, MirroredTopic},
};
use uuid::Uuid;

use crate::{Condition, CopyDetails, CopyStatus, Mode, relay::state::State};

/// Returns the status of the named copies, or of all if `topics` is empty. A copy has one entry per flow.
pub(crate) async fn statuses(target: &Client, topics: &[&str]) -> Result<Vec<CopyDetails>, ReadError> {
    let mut statuses = Vec::new();
    for (_, state) in State::read_all(target).await? {
        let copies: BTreeSet<&str> = state.positions.keys().map(|(copy, _)| copy.as_str()).collect();
        let wanted = copies.into_iter().filter(|copy| topics.is_empty() || topics.contains(copy));
        statuses.extend(wanted.filter_map(|copy| status_of(&state, copy, target.environment().now_ms())));
    }
    Ok(statuses)
}

fn status_of(state: &State, name: &str, now_ms: i64) -> Option<CopyDetails> {
    let positions = state.positions_of(name);
    let (_, first) = positions.first()?;
    let id = |id: &Option<String>| id.as_ref().and_then(|id| id.parse::<Uuid>().ok());
    let stopped = positions.iter().find_map(|(_, position)| position.stopped.clone());
    let copy = MirroredTopic {
        topic: name.to_owned(),
        topic_id: id(&first.copy_id).unwrap_or_default(),
        partitions: positions.len() as i32,
        source: MirrorSource {
            cluster_id: first.source_cluster.clone(),
            topic_id: id(&first.source_id),
            topic: first.source_topic.clone(),
        },
        epoch: -1,
        state: stopped.map_or(MirrorState::Mirroring, MirrorState::Stopped),
        configs_left_out: Vec::new(),
    };
    let gaps = positions.iter().flat_map(|(index, position)| position.gaps().map(|gap| (*index, gap))).collect();
    let status = CopyStatus { copy, mode: Mode::Relay, report: None, gaps };
    let details = CopyDetails::new(status, state.reports.get(name).cloned(), false, now_ms);
    let source_starts = positions.iter().filter_map(|(index, position)| Some((*index, position.oldest?.1)));
    let source_starts = source_starts.filter(|_| details.condition != Condition::SourceMissing).collect();
    Some(CopyDetails { source_starts, ..details })
}
