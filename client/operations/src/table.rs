//! Creates, deletes, describes and loads Iceberg tables.

use serde_json::{Value, json};
use tidemark_client::{Admin, ClientError, error::Subject};
use tidemark_messages::table::{
    AlterTableRequest, AlterTableResponse, DescribeTablesRequest, DescribedTable, LoadTableRequest, LoadTableResponse,
};

fn subject(name: &str) -> Subject {
    Subject::Named(format!("table {name}"))
}

pub async fn alter(admin: &Admin, request: &AlterTableRequest) -> Result<AlterTableResponse, ClientError> {
    let response = admin.send_to_controller(request).await?;
    Admin::check(subject(&request.name), response.error_code, response.error_message.clone()).map(|()| response)
}

pub async fn describe(admin: &Admin, wants_positions: bool) -> Result<Vec<DescribedTable>, ClientError> {
    let response = admin.send_to_controller(&DescribeTablesRequest { wants_positions }).await?;
    Admin::check(Subject::Named("the tables".to_owned()), response.error_code, response.error_message)?;
    Ok(response.tables)
}

/// Returns the names of the tables that the caller may read, or only this one with its metadata.
pub async fn load(admin: &Admin, name: Option<&str>) -> Result<LoadTableResponse, ClientError> {
    let response = admin.send_to_any_broker(&LoadTableRequest { name: name.map(str::to_owned) }).await?;
    let subject = subject(name.unwrap_or_default());
    Admin::check(subject, response.error_code, response.error_message.clone()).map(|()| response)
}

/// Returns what the command and the console show.
pub fn to_json(table: &DescribedTable) -> Value {
    let known = |number: i64| (number >= 0).then_some(number);
    json!({
        "table": table.name,
        "from": table.options.source,
        "to": table.options.location,
        "every_ms": table.options.interval_ms,
        "keep_snapshots_ms": table.options.snapshot_life_ms,
        "schemas_topic": table.options.schemas_topic,
        "creator": table.principal,
        "broker": table.broker_id,
        "topics": table.topics,
        "rows": known(table.rows),
        "files": known(table.files),
        "bytes": known(table.bytes),
        "updated_ms": known(table.updated_ms),
        "lag": known(table.lag),
        "lag_ms": known(table.lag_ms),
        "problems": table.problems,
        "notes": table.notes,
    })
}
