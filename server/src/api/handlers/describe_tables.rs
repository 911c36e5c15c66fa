//! DescribeTables, a Tidemark request: lists the Iceberg tables with their lag. The controller writes them, so it handles it.

use futures_util::future::join_all;
use tidemark_messages::table::{DescribeTablesRequest, DescribeTablesResponse, DescribedTable};
use tidemark_wire::shape::Shape;

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = DescribeTablesRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeTablesRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match describe(&context, request.wants_positions).await {
            Ok(tables) => DescribeTablesResponse { tables, ..Default::default() },
            Err(error) => DescribeTablesResponse {
                error_code: error.code,
                error_message: Some(error.message),
                tables: Vec::new(),
            },
        }
    })
}

/// Who may describe the cluster sees all tables, and others see those that they may read.
async fn describe(context: &RequestContext, wants_positions: bool) -> Result<Vec<DescribedTable>, ResourceError> {
    context.broker.controller.lead().await?;
    let image = context.broker.controller.image();
    let sees_all = context.may_on_cluster(Operation::Describe);
    let visible: Vec<_> =
        image.tables().iter().filter(|(_, table)| sees_all || context.may_read_table(&image, table)).collect();
    if visible.is_empty() {
        return Ok(Vec::new());
    }
    let host = context.table_host()?;
    let answers: Vec<_> =
        visible.into_iter().map(|(name, table)| host.describe(name, table, wants_positions)).collect();
    let mut tables = join_all(answers).await;
    for table in &mut tables {
        table.positions.retain(|one| context.may_describe_topic(&one.topic));
    }
    Ok(tables)
}
