//! Writes heartbeats into the topic `heartbeats` of a cluster. Flows copy that topic, which shows that they work.

use std::time::Duration;

use tidemark_client::Producer;
use tokio::time::sleep;

use super::{mm2_records, schedule::Schedule};
use crate::relay::{
    clients::Clients,
    config::{Endpoint, InternalTopic},
    error::FlowError,
};

/// The heartbeats of one ordered pair of clusters, whether or not its flow is enabled.
#[derive(Debug, Clone)]
pub(crate) struct HeartbeatConfig {
    pub source_alias: String,
    pub target: Endpoint,
    pub topic: InternalTopic,
    pub interval: Duration,
}

pub(crate) async fn run(config: &HeartbeatConfig) -> ! {
    let mut schedule = Schedule::new("write heartbeats (emit.heartbeats.enabled)", config.interval, &config.target);
    let mut producer = None;
    loop {
        let result = send(config, producer.take()).await.map(|working| producer = Some(working));
        sleep(schedule.pause_after(result)).await;
    }
}

async fn send(config: &HeartbeatConfig, producer: Option<Producer>) -> Result<Producer, FlowError> {
    let producer = match producer {
        Some(producer) => producer,
        None => {
            let clients = Clients::connect(&config.target).await?;
            clients.ensure(&config.topic).await?;
            clients.record_producer()
        }
    };
    producer
        .send(mm2_records::heartbeat(
            &config.topic.name,
            &config.source_alias,
            &config.target.alias,
            config.target.admin.environment().now_ms(),
        ))
        .await?;
    Ok(producer)
}
