//! Carries the requests of share partitions to coordinators and to the leaders of topics for dead letters.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join},
};
use kafka_protocol::{
    ResponseError,
    messages::{
        ApiKey, ProduceRequest, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
};
use tidemark_jobs::Next;
use tidemark_wire::{
    queue::{DEAD_LETTER_SETTINGS, QueueState, UpdateQueueStateRequest},
    queue_links::UpdateQueueTransactionRequest,
};
use tokio::{sync::watch, time::timeout};

use super::{leaders::inform_new_leaders, letter_owner};
use crate::{
    api::{
        BrokerServices, RequestContext, auto_create,
        between_brokers::ask,
        error_code::ErrorCode,
        forwarded::without_address,
        handlers::update_queue_transaction,
        internal_topic::{automatic, coordinated_by},
        partition_lookup::leader_of,
        topic::text,
    },
    auth::Principal,
    group::OFFSETS_TOPIC,
    metadata::topic_config::dead_letter_settings,
    queue::{DeadLetterLimits, QueueError, QueueServices},
    tasks::{self, TaskKind},
};

/// How long another broker may take. The request is then sent again, perhaps to its successor.
const WAIT: Duration = Duration::from_secs(6);
/// How often a broker with stored queues looks for those that it must load.
const LOAD_INTERVAL: Duration = Duration::from_secs(5);
/// New settings take effect within this time. It also keeps many changes from causing as many searches.
const LOAD_PAUSE: Duration = Duration::from_millis(250);
const PRODUCE_VERSION: i16 = 9;
const STOPPED: &str = "the broker is stopping";

/// Lets the broker serve share partitions. Returns the background work, which sleeps without a timer
/// while there is no share group.
pub(crate) fn serve_queues(
    broker: &Arc<BrokerServices>,
    stop: watch::Receiver<bool>,
) -> impl Future<Output = ()> + use<> {
    broker.queues.start(Box::new(Services(Arc::downgrade(broker))), stop);
    let (jobs, queues, partitions) = (broker.jobs.clone(), broker.queues.clone(), broker.partitions.clone());
    let loading = async move {
        let job = jobs.job("queue-holds", "stored queues are not loaded, so retention deletes none of their records");
        let load = || async { if queues.load_stored() { Next::Within(LOAD_INTERVAL) } else { Next::Woken } };
        job.woken_by(partitions.queue_configured()).pausing(LOAD_PAUSE).run(load).await;
    };
    join(loading, inform_new_leaders(broker.groups.clone(), Arc::downgrade(broker))).map(drop)
}

struct Services(Weak<BrokerServices>);

/// Creates a topic with the broker's own principal and as many replicas as the queues' states have, unless it exists.
async fn create(broker: &Arc<BrokerServices>, name: &str, settings: &[(&str, &str)]) {
    if broker.controller.image().topic(name).is_none() {
        let context = RequestContext::new(
            broker,
            Arc::new(without_address(Principal::broker())),
            (ApiKey::CreateTopics as i16, 0),
            None,
        );
        let mut topic = automatic(broker, name);
        topic.replication_factor = automatic(broker, OFFSETS_TOPIC).replication_factor;
        topic.configs.extend(settings.iter().map(|(key, value)| (key.to_string(), Some(value.to_string()))));
        // A change of the metadata must not be abandoned halfway.
        let _ = tasks::spawn(TaskKind::Decision, async move { auto_create::create(&context, &[topic]).await }).await;
    }
}

fn coordinator_of(broker: &Arc<BrokerServices>, group_id: &str) -> i32 {
    let shard = coordinated_by(broker, OFFSETS_TOPIC, group_id);
    leader_of(broker, broker.controller.image().topic(OFFSETS_TOPIC), shard).id.0
}

fn of_coordinator(error: ResponseError) -> QueueError {
    match error {
        ResponseError::FencedStateEpoch => QueueError::Fenced,
        ResponseError::GroupIdNotFound | ResponseError::InvalidGroupId => QueueError::NotFound,
        _ => QueueError::CoordinatorNotAvailable,
    }
}

impl QueueServices for Services {
    fn update_state(&self, request: UpdateQueueStateRequest) -> BoxFuture<'_, Result<QueueState, QueueError>> {
        async move {
            let broker = self.0.upgrade().ok_or(QueueError::NotLeader)?;
            create(&broker, OFFSETS_TOPIC, &[]).await;
            let leader = coordinator_of(&broker, &request.group_id);
            let updated = match leader {
                ..0 => Err(ResponseError::CoordinatorNotAvailable),
                _ if leader == broker.node_id => {
                    broker.groups.update_queue_state(&request).await.map_err(|error| error.response_error())
                }
                _ => match timeout(WAIT, Box::pin(ask(&broker, leader, &request, 0))).await {
                    Ok(Ok(response)) => {
                        ResponseError::try_from_code(response.error_code).map_or(Ok(response.state), Err)
                    }
                    _ => Err(ResponseError::CoordinatorNotAvailable),
                },
            };
            updated.map_err(of_coordinator)
        }
        .boxed()
    }

    fn update_transaction<'a>(
        &'a self,
        request: &'a UpdateQueueTransactionRequest,
    ) -> BoxFuture<'a, Result<bool, QueueError>> {
        async move {
            let broker = self.0.upgrade().ok_or(QueueError::NotLeader)?;
            let (code, is_committed) = match coordinator_of(&broker, &request.transaction.group_id) {
                ..0 => return Err(QueueError::CoordinatorNotAvailable),
                leader if leader == broker.node_id => update_queue_transaction::update(&broker, request)
                    .await
                    .map_or_else(|error| (error.error_code, false), |result| (0, result)),
                leader => match timeout(WAIT, Box::pin(ask(&broker, leader, request, 0))).await {
                    Ok(Ok(response)) => (response.error_code, response.is_committed),
                    _ => return Err(QueueError::CoordinatorNotAvailable),
                },
            };
            ResponseError::try_from_code(code).map(of_coordinator).map_or(Ok(is_committed), Err)
        }
        .boxed()
    }

    fn prepare_dead_letters<'a>(
        &'a self,
        group_id: &'a str,
        source: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<DeadLetterLimits, String>> {
        async move {
            let broker = self.0.upgrade().ok_or(STOPPED)?;
            letter_owner::authorize(&broker, group_id, source, name)?;
            if broker.groups.config().share.creates_dead_letter_topics {
                create(&broker, name, &DEAD_LETTER_SETTINGS).await;
            }
            let image = broker.controller.image();
            let topic = image.topic(name).ok_or_else(|| {
                format!("topic {name} does not exist; `tidemark queue set GROUP --dead-letters {name}` creates it")
            })?;
            let settings = dead_letter_settings(topic, &image, broker.controller.broker_defaults())?;
            let kept_ms = if settings.retention_ms < 0 { i64::MAX } else { settings.retention_ms };
            let age_max_ms = kept_ms.min(settings.timestamp_before_max_ms) / 2;
            Ok(DeadLetterLimits {
                partitions: topic.partitions.len() as i32,
                batch_bytes_max: settings.max_message_bytes,
                age_max_ms,
            })
        }
        .boxed()
    }

    fn append<'a>(&'a self, name: &'a str, partition: i32, batch: Bytes) -> BoxFuture<'a, Result<(), String>> {
        async move {
            let broker = self.0.upgrade().ok_or(STOPPED)?;
            let leader = leader_of(&broker, broker.controller.image().topic(name), partition).id.0;
            let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
            let topic = TopicProduceData::default().with_name(TopicName(text(name))).with_partition_data(vec![data]);
            let request = ProduceRequest::default()
                .with_acks(-1)
                .with_timeout_ms(WAIT.as_millis() as i32)
                .with_topic_data(vec![topic]);
            let response = match leader {
                ..0 => None,
                _ => timeout(2 * WAIT, ask(&broker, leader, &request, PRODUCE_VERSION)).await.ok().and_then(Result::ok),
            };
            let result = response.and_then(|mut response| response.responses.pop()?.partition_responses.pop());
            let result =
                result.ok_or_else(|| format!("the leader of partition {partition} of topic {name} does not answer"))?;
            match ResponseError::try_from_code(result.error_code) {
                None => Ok(()),
                Some(error) => Err(format!(
                    "topic {name} refuses them: {}",
                    result.error_message.map_or_else(|| error.to_string(), |why| why.to_string())
                )),
            }
        }
        .boxed()
    }
}
