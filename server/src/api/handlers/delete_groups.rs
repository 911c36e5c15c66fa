//! DeleteGroups (KIP-229): deletes empty groups and their offsets.

use std::collections::HashSet;

use futures_util::future::join_all;
use kafka_protocol::{
    error::ResponseError,
    messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId, delete_groups_response::DeletableGroupResult},
};
use tidemark_wire::{
    newest::{DeleteGroupsRequestV3, DeleteGroupsResponseV3, DeletedGroup},
    shape::{Kind, Shape, field},
};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::{HandlerAction, Reply},
        share::{ask_leaders, stored_queue},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: 2, fields: &[field("groups_names", Kind::List(&Kind::String))] };

pub(in crate::api) fn handle(context: &RequestContext, request: DeleteGroupsRequest) -> HandlerAction {
    handle_newest(
        context,
        DeleteGroupsRequestV3 { groups: request.groups_names.into_iter().map(|id| id.to_string()).collect() },
    )
}

pub(in crate::api) fn handle_newest(context: &RequestContext, request: DeleteGroupsRequestV3) -> HandlerAction {
    let (version, context) = (context.version, context.clone());
    let mut seen = HashSet::new();
    let groups: Vec<_> = request.groups.into_iter().filter(|group| seen.insert(group.clone())).collect();
    HandlerAction::Exclusive(Box::pin(async move {
        // The deletions run concurrently, so that their records are committed together.
        let deleted = join_all(groups.iter().map(|group| delete(&context, group))).await;
        let results =
            groups.into_iter().zip(deleted.into_iter().map(|deleted| deleted.err().map_or(NONE, |error| error.code())));
        if version >= 3 {
            let results =
                results.map(|(group_id, error_code)| DeletedGroup { group_id, error_code, error_message: None });
            return Reply::encode(&DeleteGroupsResponseV3 { throttle_time_ms: 0, results: results.collect() }, version);
        }
        let results = results
            .map(|(id, code)| DeletableGroupResult::default().with_group_id(GroupId(id.into())).with_error_code(code));
        Reply::encode(&DeleteGroupsResponse::default().with_results(results.collect()), version)
    }))
}

async fn delete(context: &RequestContext, group: &str) -> Result<(), ResponseError> {
    context.authorize_group(Operation::Delete, group)?;
    let starts = context.broker.groups.share_starts(group).unwrap_or_default();
    if context.broker.groups.describe_share_group(group).is_ok_and(|(.., members)| members.is_empty()) {
        stored_queue::before_deletion(context, group, &starts).await?;
    }
    context.broker.groups.delete_group(group).await.map_err(|error| error.response_error())?;
    context.audit("group deleted", group);
    let ids = Vec::from_iter(starts.iter().map(|start| start.id));
    ask_leaders(&context.broker, group, &ids, false).await;
    stored_queue::after_deletion(context, group).await
}
