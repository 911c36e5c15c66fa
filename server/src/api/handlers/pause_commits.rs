//! PauseCommits, an API of Tidemark's own: holds back the commits of transactions for a backup.

use std::time::Duration;

use tidemark_wire::{
    backup::{PauseCommitsRequest, PauseCommitsResponse},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = PauseCommitsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: PauseCommitsRequest) -> HandlerAction {
    let (transactions, mut response) = (&context.broker.transactions, PauseCommitsResponse::default());
    match context.authorize_cluster(Operation::Alter) {
        Ok(()) => {
            let duration = Duration::from_millis(request.duration_ms.try_into().unwrap_or(0));
            response.was_paused = transactions.pause_commits(request.pause_id, duration);
            response.quiet_partitions = transactions.quiet_partitions();
        }
        Err(denial) => response.error_code = denial.code(),
    }
    HandlerAction::ready(&response, context.version)
}
