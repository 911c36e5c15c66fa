//! Tests of transactions under both protocols, including the errors for older versions.

use std::time::Duration;

use kafka_protocol::{
    error::ResponseError::{self, *},
    messages::{
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        produce_request::{PartitionProduceData, TopicProduceData},
        *,
    },
};
use tidemark_record::BatchBuilder;
use tokio::{sync::watch, time::Instant};

use super::{
    produce::{NOW_MS, create, name},
    *,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const ID: &str = "t";

/// A client of a broker whose transaction coordinator runs until the sender is dropped.
async fn client(mut config: ApiConfig) -> (Client, Arc<BrokerServices>, watch::Sender<bool>) {
    // The test's quorum has two voters, but only one broker exists.
    config.transactions_topic.replication_factor = Some(1);
    let (broker, stop) = (Arc::new(broker(config).await), watch::Sender::new(false));
    broker.transactions.start(BrokerTxnServices::new(&broker), stop.subscribe());
    let client = Client::of(broker.clone());
    let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![ID.into()]);
    let found = client.ask(4, find).await.coordinators.remove(0);
    assert_eq!((found.error_code, found.node_id.0), (0, 1), "{:?}", found.error_message);
    broker.transactions.follow(&broker.controller.image());
    eventually(async || describe(&client).await.0 == TransactionalIdNotFound.code()).await;
    (client, broker, stop)
}

async fn eventually(is_so: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_so().await {
        assert!(Instant::now() < deadline, "the condition did not become true in time");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

async fn describe(client: &Client) -> (i16, String) {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(ID.into())]);
    let found = client.ask(0, request).await.transaction_states.remove(0);
    (found.error_code, found.transaction_state.to_string())
}

/// Returns the error code, the producer id and the epoch.
async fn init(client: &Client, version: i16, former: (i64, i16)) -> (i16, i64, i16) {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(ID.into())))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(former.0.into())
        .with_producer_epoch(former.1);
    let response = client.ask(version, request).await;
    (response.error_code, response.producer_id.0, response.producer_epoch)
}

async fn take(client: &Client) -> (i64, i16) {
    loop {
        match init(client, 4, (-1, -1)).await {
            (0, id, epoch) => return (id, epoch),
            (error, ..) => assert_eq!(error, ConcurrentTransactions.code()),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

async fn add(client: &Client, version: i16, producer: (i64, i16), topic: &'static str) -> i16 {
    let topics = vec![AddPartitionsToTxnTopic::default().with_name(name(topic)).with_partitions(vec![0])];
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(TransactionalId(ID.into()))
        .with_v3_and_below_producer_id(producer.0.into())
        .with_v3_and_below_producer_epoch(producer.1)
        .with_v3_and_below_topics(topics);
    let mut response = client.ask(version, request).await;
    response.results_by_topic_v3_and_below.remove(0).results_by_partition[0].partition_error_code
}

/// Writes a record in a transaction, and returns the error code and the offset.
async fn write(client: &Client, version: i16, producer: (i64, i16), sequence: i32) -> (i16, i64) {
    let mut builder = BatchBuilder::new().producer(producer.0, producer.1, sequence).transactional();
    builder.append_plain(NOW_MS, None, Some(b"value"));
    let data = PartitionProduceData::default().with_index(0).with_records(Some(builder.build().unwrap()));
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId(ID.into())))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![TopicProduceData::default().with_name(name("a")).with_partition_data(vec![data])]);
    let response = client.ask(version, request).await.responses.remove(0).partition_responses.remove(0);
    (response.error_code, response.base_offset)
}

async fn end(client: &Client, version: i16, producer: (i64, i16), committed: bool) -> (i16, i64, i16) {
    let request = EndTxnRequest::default()
        .with_transactional_id(TransactionalId(ID.into()))
        .with_producer_id(producer.0.into())
        .with_producer_epoch(producer.1)
        .with_committed(committed);
    let response = client.ask(version, request).await;
    (response.error_code, response.producer_id.0, response.producer_epoch)
}

fn is(error: ResponseError) -> (i16, i64) {
    (error.code(), -1)
}

#[tokio::test]
async fn a_classic_producer_adds_its_partitions_and_keeps_its_epoch() {
    let (client, broker, _stop) = client(ApiConfig::default()).await;
    create(&client, "a", &[]).await;
    let producer = take(&client).await;
    assert_eq!(write(&client, 9, producer, 0).await, is(InvalidTxnState), "the partition is not in the transaction");
    assert_eq!(write(&client, 11, producer, 0).await, is(TransactionAbortable));
    for version in 0..=3 {
        assert_eq!(add(&client, version, producer, "a").await, 0);
        assert_eq!(add(&client, version, producer, "none").await, UnknownTopicOrPartition.code());
        assert_eq!(add(&client, version, producer, "__transaction_state").await, TopicAuthorizationFailed.code());
    }
    assert_eq!(write(&client, 9, producer, 0).await, (0, 0));
    assert_eq!(write(&client, 9, producer, 1).await, (0, 1));
    let partition = broker.partitions.get(broker.controller.image().topic("a").unwrap().id, 0).unwrap();
    assert_eq!((partition.high_watermark(), partition.last_stable_offset()), (2, 0));
    for version in 0..=4 {
        assert_eq!(end(&client, version, producer, true).await.0, 0, "a retry succeeds");
        eventually(async || describe(&client).await == (0, "CompleteCommit".to_owned())).await;
    }
    assert_eq!((partition.high_watermark(), partition.last_stable_offset()), (3, 3));
    assert_eq!(end(&client, 4, producer, false).await.0, InvalidTxnState.code());
    assert_eq!(write(&client, 9, producer, 2).await, is(InvalidTxnState), "the transaction would stay open forever");
    assert_eq!(add(&client, 3, producer, "a").await, 0);
    assert_eq!(write(&client, 9, producer, 2).await, (0, 3));
}

#[tokio::test]
async fn verification_is_switched_while_the_broker_runs() {
    let (client, _broker, _stop) = client(ApiConfig::default()).await;
    create(&client, "a", &[]).await;
    let producer = take(&client).await;
    assert_eq!(write(&client, 9, producer, 0).await, is(InvalidTxnState));
    let config = incremental_alter_configs_request::AlterableConfig::default()
        .with_name("transaction.partition.verification.enable".into())
        .with_value(Some("false".into()));
    let broker = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configs(vec![config]);
    let altered = client.ask(1, IncrementalAlterConfigsRequest::default().with_resources(vec![broker])).await;
    assert_eq!(altered.responses[0].error_code, 0);
    assert_eq!(write(&client, 9, producer, 0).await, (0, 0));
}

#[tokio::test]
async fn a_producer_of_version_2_just_writes_and_gets_another_epoch() {
    let (client, _broker, _stop) = client(ApiConfig::default()).await;
    create(&client, "a", &[]).await;
    let mut producer = take(&client).await;
    for (number, offset) in [(0, 0), (1, 3), (2, 6)] {
        // The previous transaction may still be ending, and the broker waits only briefly for it.
        let first = loop {
            match write(&client, 12, producer, 0).await {
                (error, _) if error == ConcurrentTransactions.code() => {}
                written => break written,
            }
        };
        assert_eq!(first, (0, offset));
        assert_eq!(write(&client, 12, producer, 1).await, (0, offset + 1));
        let ended = end(&client, 5, producer, number != 1).await;
        assert_eq!(ended, (0, producer.0, producer.1 + 1));
        producer = (ended.1, ended.2);
    }
    eventually(async || describe(&client).await.1 == "CompleteCommit").await;
    assert_eq!(end(&client, 5, producer, true).await.0, InvalidTxnState.code(), "nothing was written");
    assert_eq!(end(&client, 5, producer, false).await, (0, producer.0, producer.1 + 1));
}

#[tokio::test]
async fn a_fenced_producer_gets_the_error_code_of_its_version() {
    let (client, _broker, _stop) = client(ApiConfig::default()).await;
    create(&client, "a", &[]).await;
    let zombie = take(&client).await;
    assert_eq!(add(&client, 3, zombie, "a").await, 0);
    assert_eq!(write(&client, 9, zombie, 0).await, (0, 0));
    assert_eq!(
        init(&client, 4, (-1, -1)).await,
        (ConcurrentTransactions.code(), -1, -1),
        "its transaction is aborted first"
    );
    let producer = take(&client).await;
    assert_eq!(producer, (zombie.0, zombie.1 + 2));
    for (version, error) in
        [(0, InvalidProducerEpoch), (1, InvalidProducerEpoch), (2, ProducerFenced), (3, ProducerFenced)]
    {
        assert_eq!(add(&client, version, zombie, "a").await, error.code());
        assert_eq!(end(&client, version, zombie, true).await.0, error.code());
    }
    assert_eq!(end(&client, 5, zombie, true).await, (ProducerFenced.code(), -1, -1));
    assert_eq!(init(&client, 3, zombie).await.0, InvalidProducerEpoch.code());
    assert_eq!(init(&client, 4, zombie).await.0, ProducerFenced.code());
    for version in [9, 12] {
        assert_eq!(write(&client, version, zombie, 1).await, is(InvalidProducerEpoch));
    }
    let stranger = (producer.0 + 1, 0);
    assert_eq!(add(&client, 3, stranger, "a").await, InvalidProducerIdMapping.code());
    assert_eq!(write(&client, 12, stranger, 0).await, is(InvalidProducerIdMapping));
    assert_eq!(init(&client, 4, producer).await, (0, producer.0, producer.1 + 1));
}

#[tokio::test]
async fn brokers_ask_about_several_transactions_and_patterns_find_ids() {
    let (client, _broker, _stop) = client(ApiConfig::default()).await;
    create(&client, "a", &[]).await;
    let producer = take(&client).await;
    let transaction = |id: &'static str, verify_only| {
        let topic = AddPartitionsToTxnTopic::default().with_name(name("a")).with_partitions(vec![0]);
        AddPartitionsToTxnTransaction::default()
            .with_transactional_id(TransactionalId(id.into()))
            .with_producer_id(producer.0.into())
            .with_producer_epoch(producer.1)
            .with_verify_only(verify_only)
            .with_topics(vec![topic])
    };
    for (verify_only, error) in [(true, TransactionAbortable.code()), (false, 0), (true, 0)] {
        let requested = vec![transaction(ID, verify_only), transaction("nobody", verify_only)];
        let response = client.ask(5, AddPartitionsToTxnRequest::default().with_transactions(requested)).await;
        let codes = response
            .results_by_transaction
            .iter()
            .map(|one| one.topic_results[0].results_by_partition[0].partition_error_code);
        assert_eq!(codes.collect::<Vec<_>>(), [error, InvalidProducerIdMapping.code()]);
    }
    let list = async |pattern: &'static str, state: &'static str| {
        let request = ListTransactionsRequest::default()
            .with_state_filters(vec![state.into()])
            .with_duration_filter(-1)
            .with_transactional_id_pattern(Some(pattern.into()));
        let response = client.ask(2, request).await;
        (response.error_code, response.transaction_states.len(), response.unknown_state_filters.len())
    };
    assert_eq!(list("[s-u]", "Ongoing").await, (0, 1, 0));
    assert_eq!(list("", "Ongoing").await, (0, 1, 0));
    assert_eq!(list("tt", "Ongoing").await, (0, 0, 0));
    assert_eq!(list("t", "Ongoingly").await, (0, 0, 1));
    assert_eq!(list("(", "Ongoing").await.0, InvalidRegularExpression.code());
}
