//! AlterMirrors, an API of Tidemark's own: changes the state of mirrored topics and the mirror process that may write
//! to them. The controller handles it.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    continuation::TRANSLATES,
    mirror::{
        AlterMirror, AlterMirrorsRequest, AlterMirrorsResponse, CLAIM, MirroredTopic, Name, PROMOTE, PROMOTED,
        RECREATE, REVERSE, REVERSED, STOP,
    },
    shape::Shape,
};

use super::describe_mirrors::described;
use crate::{
    api::{
        context::RequestContext,
        reply::HandlerAction,
        resource::{self, ResourceError},
        throttle::MutationCharge,
    },
    controller::{self, MirrorChange, MirrorClaim, MirrorStep},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = AlterMirrorsRequest::SHAPE;

/// Responds when all valid changes are committed.
pub(in crate::api) fn handle(context: &RequestContext, request: AlterMirrorsRequest) -> HandlerAction {
    let (context, controller) = (context.clone(), context.broker.controller.clone());
    HandlerAction::decided(context.version, async move {
        let names: Vec<String> = request.topics.iter().map(|requested| requested.topic.clone()).collect();
        let changes: Option<Vec<MirrorChange>> = request.topics.into_iter().map(change).collect();
        let Some(changes) = changes else {
            let refused = |name| {
                refused(
                    name,
                    ResponseError::InvalidRequest.code(),
                    "this broker does not support the action; upgrade it",
                )
            };
            return AlterMirrorsResponse { topics: names.into_iter().map(refused).collect() };
        };
        let events: Vec<_> = changes.iter().map(|change| audit_event(&change.step)).collect();
        let mut charge = MutationCharge::new(&context, true);
        let checked = changes.into_iter().map(|mut change| admit(&context, &mut charge, &mut change).map(|()| change));
        let alter = |changes: Vec<_>| async move { controller.alter_mirrors(&changes).await };
        let changed = resource::decided(checked.collect(), alter).await;
        let succeeded = names.iter().zip(&changed).filter(|(_, changed)| changed.is_ok());
        charge.settle(&succeeded.map(|(name, _)| name.as_str()).collect::<Vec<_>>());
        for ((name, event), changed) in names.iter().zip(events).zip(&changed) {
            if let (Some(event), Ok(_)) = (event, changed) {
                context.audit(event, name);
            }
        }
        let response = |(name, changed): (String, Result<controller::MirroredTopic, ResourceError>)| match changed {
            Ok(controller::MirroredTopic { id, partitions, mirror, configs_left_out }) => MirroredTopic {
                configs_left_out: configs_left_out.into_iter().map(|name| Name { name }).collect(),
                ..described(&name, (id, partitions), &mirror)
            },
            Err(error) => refused(name, error.code, &error.message),
        };
        AlterMirrorsResponse { topics: names.into_iter().zip(changed).map(response).collect() }
    })
}

/// Names the steps that an operator takes: they change who may write to a topic, or delete its records.
fn audit_event(step: &MirrorStep) -> Option<&'static str> {
    match step {
        MirrorStep::Promote => Some("promotion begun"),
        MirrorStep::Promoted { .. } => Some("copy promoted"),
        MirrorStep::Reverse(_) => Some("topic made a copy"),
        MirrorStep::Recreate(_) => Some("topic deleted and created again as a copy"),
        _ => None,
    }
}

/// Checks the permissions and the quota for one change. A claim can create the topic or add partitions to it.
fn admit(
    context: &RequestContext,
    charge: &mut MutationCharge<'_>,
    change: &mut MirrorChange,
) -> Result<(), ResourceError> {
    context.authorize_topic(Operation::Alter, &change.topic)?;
    context.confine_mirror_change(change)?;
    let recreates = matches!(change.step, MirrorStep::Recreate(_));
    if recreates {
        context.authorize_cluster_or_topic(Operation::Delete, &change.topic)?;
    }
    if let MirrorStep::Claim(claim) | MirrorStep::Recreate(claim) = &change.step {
        let existing = context
            .broker
            .controller
            .image()
            .topic(&change.topic)
            .filter(|_| !recreates)
            .map(|topic| topic.partitions.len());
        if existing.is_none() {
            context.authorize_cluster_or_topic(Operation::Create, &change.topic)?;
        }
        let wanted = usize::try_from(claim.partitions).unwrap_or(0);
        charge.admit(&change.topic, wanted.saturating_sub(existing.unwrap_or(0)))?;
    }
    Ok(())
}

/// Returns `None` for an unknown action.
fn change(requested: AlterMirror) -> Option<MirrorChange> {
    let source = MirrorClaim {
        source_cluster_id: requested.source_cluster_id,
        source_topic_id: requested.source_topic_id,
        source_topic: requested.source_topic,
        partitions: requested.partitions,
        configs: requested.configs.into_iter().map(|config| (config.name, config.value)).collect(),
        translates_offsets: requested.reason.as_deref() == Some(TRANSLATES),
        known_epoch: Some(requested.mirror_epoch).filter(|epoch| *epoch >= 0),
    };
    let step = match requested.action {
        CLAIM => MirrorStep::Claim(source),
        REVERSE => MirrorStep::Reverse(source),
        RECREATE => MirrorStep::Recreate(source),
        REVERSED => MirrorStep::Reversed { epoch: requested.mirror_epoch },
        STOP => MirrorStep::Stop { epoch: requested.mirror_epoch, why: requested.reason.unwrap_or_default() },
        PROMOTE => MirrorStep::Promote,
        PROMOTED => MirrorStep::Promoted { epoch: requested.mirror_epoch },
        _ => return None,
    };
    Some(MirrorChange { topic: requested.topic, step })
}

fn refused(topic: String, error_code: i16, error_message: &str) -> MirroredTopic {
    MirroredTopic { topic, error_code, error_message: Some(error_message.to_owned()), ..MirroredTopic::default() }
}
