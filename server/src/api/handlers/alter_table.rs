//! AlterTable, a Tidemark request: creates or deletes an Iceberg table. The controller handles it.

use std::time::Duration;

use kafka_protocol::ResponseError;
use tidemark_messages::table::{AlterTableRequest, AlterTableResponse, CREATE, DELETE};
use tidemark_wire::shape::Shape;

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    metadata::{Operation, Table},
};

pub(in crate::api) static REQUEST: Shape = AlterTableRequest::SHAPE;

/// Responds when the catalogues of all running brokers have the change.
pub(in crate::api) fn handle(context: &RequestContext, request: AlterTableRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        alter(&context, request).await.unwrap_or_else(|error| AlterTableResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        })
    })
}

/// The broker writes with its own keys, so only an administrator may say where.
async fn alter(context: &RequestContext, request: AlterTableRequest) -> Result<AlterTableResponse, ResourceError> {
    context.authorize_cluster(Operation::Alter).map_err(|denial| context.explain(denial))?;
    context.broker.controller.lead().await?;
    let response = match request.action {
        CREATE => create(context, request).await?,
        DELETE => delete(context, &request.name).await?,
        _ => {
            let why = "This broker does not support the action; upgrade it.";
            return Err(ResourceError::new(ResponseError::InvalidRequest, why));
        }
    };
    propagation::await_all_brokers(&context.broker).await;
    Ok(response)
}

async fn create(context: &RequestContext, request: AlterTableRequest) -> Result<AlterTableResponse, ResourceError> {
    let AlterTableRequest { name, options, adopts, .. } = request;
    let controller = &context.broker.controller;
    let duration = |ms: i64| Duration::from_millis(ms.try_into().unwrap_or(0));
    let table = Table {
        source: options.source,
        location: options.location.trim_end_matches('/').to_owned(),
        interval: duration(options.interval_ms),
        snapshot_life: duration(options.snapshot_life_ms),
        schemas_topic: options.schemas_topic,
        principal: context.connection.principal.as_str().to_owned(),
        address: context.connection.peer.to_string(),
        has_password: controller.image().user_entries().contains_key(context.connection.principal.name()),
        ..Table::default()
    };
    controller.check_table(&name, &table)?;
    let schemas = table.schemas_topic.iter().filter_map(|name| name.split(':').next());
    for topic in schemas.chain([table.source.as_str()]).filter(|name| !name.contains('*')) {
        let denied = |denial| ResourceError::new(denial, format!("The table needs Read on topic {topic}."));
        context.authorize_topic(Operation::Read, topic).map_err(|denial| context.explain(denied(denial)))?;
    }
    let prepared = context.table_host()?.prepare(&table, adopts).await;
    let found = prepared.map_err(|cause| ResourceError::new(ResponseError::PolicyViolation, cause))?;
    let location = table.location.clone();
    let description = format!("{name}: {} -> {location}", table.source);
    controller.add_table(&name, Table { id: found.id, ..table }).await?;
    context.audit("table created", description);
    Ok(AlterTableResponse { location, rows: found.rows as i64, ..Default::default() })
}

async fn delete(context: &RequestContext, name: &str) -> Result<AlterTableResponse, ResourceError> {
    let table = context.broker.controller.remove_table(name).await?;
    let table = table
        .ok_or_else(|| ResourceError::new(ResponseError::ResourceNotFound, "There is no table with this name."))?;
    context.audit("table deleted", name);
    Ok(AlterTableResponse { location: table.location.clone(), ..Default::default() })
}
