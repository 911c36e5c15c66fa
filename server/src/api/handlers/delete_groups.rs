//! DeleteGroups (KIP-229): deletes empty groups and their offsets.

use std::collections::HashSet;

use futures_util::future::join_all;
use kafka_protocol::{
    error::ResponseError,
    messages::{DeleteGroupsRequest, DeleteGroupsResponse, delete_groups_response::DeletableGroupResult},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::{HandlerAction, Reply},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: 2, fields: &[field("groups_names", Kind::List(&Kind::String))] };

pub(in crate::api) fn handle(context: &RequestContext, request: DeleteGroupsRequest) -> HandlerAction {
    let (version, context) = (context.version, context.clone());
    let mut seen = HashSet::new();
    let groups: Vec<_> = request.groups_names.into_iter().filter(|group| seen.insert(group.clone())).collect();
    HandlerAction::Exclusive(Box::pin(async move {
        // The deletions run concurrently, so that their records are committed together.
        let deleted = join_all(groups.iter().map(|group| delete(&context, group))).await;
        let results = groups.iter().zip(deleted).map(|(group, deleted)| {
            let code = deleted.err().map_or(NONE, |error| error.code());
            DeletableGroupResult::default().with_group_id(group.clone()).with_error_code(code)
        });
        Reply::encode(&DeleteGroupsResponse::default().with_results(results.collect()), version)
    }))
}

async fn delete(context: &RequestContext, group: &str) -> Result<(), ResponseError> {
    context.authorize_group(Operation::Delete, group)?;
    let queues: Vec<_> = context.broker.groups.share_starts(group).iter().flatten().map(|start| start.id).collect();
    context.broker.groups.delete_group(group).await.map_err(|error| error.response_error())?;
    context.audit("group deleted", group);
    crate::api::share::ask_leaders(&context.broker, group, &queues, false).await;
    Ok(())
}
