//! The clients, bridges and last values of MQTT, from all brokers that have a port for it.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tidemark_client::{
    Admin, ClientError,
    wire::mqtt::{BRIDGES, CLIENTS, ManageMqttRequest, TOPICS},
};
use tokio::time::timeout;

use crate::error::{Result, refused};

/// A broker takes up to two seconds to count the backlogs.
const LIST_WITHIN: Duration = Duration::from_secs(10);

fn no_port() -> crate::OperationError {
    refused("no broker of this release has a port for MQTT".to_owned(), "start one with --mqtt or --mosquitto-config")
}

async fn ask(admin: &Admin, broker: i32, request: &ManageMqttRequest) -> Result<Value, ClientError> {
    let body = admin.manage_mqtt(Some(broker), request).await?;
    serde_json::from_slice(&body)
        .map_err(|cause| ClientError::Invalid(format!("the response of broker {broker} is malformed: {cause}")))
}

/// Sends a request to the first broker that has MQTT and is in service.
///
/// # Errors
/// There is no such broker, or it refuses the request.
pub async fn ask_any(admin: &Admin, request: &ManageMqttRequest) -> Result<Value> {
    let (mut failure, only_reads) = (no_port(), [TOPICS, CLIENTS, BRIDGES].contains(&request.action));
    for broker in admin.describe_cluster().await?.brokers {
        match ask(admin, broker.id, request).await {
            Err(error) if error.lacks_mqtt() => {}
            Err(error @ ClientError::Connect { .. }) => failure = error.into(),
            Err(error @ ClientError::Disconnected { .. }) if only_reads => failure = error.into(),
            Err(error) if error.kafka_error().is_some_and(|error| error.name == "BROKER_NOT_AVAILABLE") => {
                failure = error.into()
            }
            answered => return Ok(answered?),
        }
    }
    Err(failure)
}

/// Returns the responses, and the brokers that have not given one.
async fn ask_all(admin: &Admin, request: &ManageMqttRequest) -> Result<(Vec<Value>, Vec<i32>)> {
    let brokers = admin.describe_cluster().await?.brokers;
    let asked: Vec<_> = brokers.iter().map(|broker| timeout(LIST_WITHIN, ask(admin, broker.id, request))).collect();
    let (mut answers, mut silent, mut failure) = (Vec::new(), Vec::new(), no_port());
    for (answer, broker) in join_all(asked).await.into_iter().zip(&brokers) {
        match answer {
            Ok(Ok(answer)) => answers.push(answer),
            Ok(Err(error)) if error.lacks_mqtt() => {}
            failed => {
                silent.push(broker.id);
                let late = || refused(format!("broker {} does not answer", broker.id), "try again");
                failure = failed.ok().and_then(Result::err).map_or_else(late, Into::into);
            }
        }
    }
    if answers.is_empty() { Err(failure) } else { Ok((answers, silent)) }
}

/// Returns the `clients` whose id or user contains a text, how many are `left_out`, and the `silent_brokers`.
///
/// # Errors
/// No broker has answered.
pub async fn clients(admin: &Admin, text: &str) -> Result<Value> {
    let (mut answers, silent) = ask_all(admin, &ManageMqttRequest::new(CLIENTS, text, "")).await?;
    answers.push(ask_any(admin, &ManageMqttRequest::new(CLIENTS, text, "closed")).await?);
    let left_out: u64 = answers.iter().filter_map(|answer| answer["left_out"].as_u64()).sum();
    let mut all: Vec<_> = answers.iter().filter_map(|answer| answer["clients"].as_array()).flatten().collect();
    all.sort_by_key(|one| (one["client"].as_str(), one["user"].as_str()));
    Ok(json!({"clients": all, "left_out": left_out, "silent_brokers": silent}))
}

/// Returns the `bridges`, each as the broker that runs it sees it, and the `silent_brokers`.
///
/// # Errors
/// No broker has answered.
pub async fn bridges(admin: &Admin) -> Result<Value> {
    let (answers, silent) = ask_all(admin, &ManageMqttRequest::new(BRIDGES, "", "")).await?;
    let mut all: Vec<_> = answers.iter().filter_map(Value::as_array).flatten().collect();
    all.sort_by_key(|one| (one["state"] != "invalid", one["state"] != "waiting"));
    let by_name: BTreeMap<_, _> = all.into_iter().map(|one| (one["bridge"].as_str(), one)).collect();
    Ok(json!({"bridges": Vec::from_iter(by_name.into_values()), "silent_brokers": silent}))
}
