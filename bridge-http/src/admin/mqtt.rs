//! Lists the clients, the bridges and the last values of MQTT.

use serde_json::Value;
use tidemark_client::wire::mqtt::{ManageMqttRequest, TOPICS};
use tidemark_operations::mqtt;

use super::call::Call;
use crate::http::error::Problem;

pub(super) async fn clients(call: &Call) -> Result<Value, Problem> {
    Ok(mqtt::clients(&call.admin, &call.name).await?)
}

pub(super) async fn bridges(call: &Call) -> Result<Value, Problem> {
    Ok(mqtt::bridges(&call.admin).await?)
}

pub(super) async fn topics(call: &Call) -> Result<Value, Problem> {
    let filter = if call.name.is_empty() { "#" } else { &call.name };
    Ok(mqtt::ask_any(&call.admin, &ManageMqttRequest::new(TOPICS, filter, "")).await?)
}
