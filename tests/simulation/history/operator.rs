//! The operator's commands. Each is repeated until it succeeds, because a cluster may be recovering.

use std::{collections::BTreeSet, time::Duration};

use tidemark_client::{
    Client, Isolation, Producer, ProducerConfig, ProducerRecord,
    admin::{ConfigChange, ConfigOp, ConfigResource, NewTopic, OffsetSpec, PartitionMove},
    wire::tiering::{ADOPT_UNCHECKED, AlterStoreRequest, DescribeStoreResponse, ExportSlicesRequest},
};
use tidemark_operations::backup::{
    Backups, Identities,
    one_topic::{Files, Inventory, Options, Plan, Source},
};

use super::book::{FOREVER, Log};
use crate::{store::BUCKET, world::wall_ms};

/// Kafka's timestamp that asks ListOffsets for the last tiered offset.
const LAST_TIERED: OffsetSpec = OffsetSpec::Timestamp(-5);

pub type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

pub async fn insist<T>(command: impl AsyncFn() -> Outcome<T>) -> T {
    loop {
        match command().await {
            Ok(value) => return value,
            Err(error) => tracing::info!(%error, "OPERATOR: trying again"),
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

pub fn require(holds: bool, otherwise: &str) -> Outcome {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

/// Returns the value of `retention.ms` for a life.
pub fn retention(life_ms: i64) -> String {
    if life_ms == FOREVER { "-1".to_owned() } else { life_ms.to_string() }
}

async fn exists(client: &Client, topic: &str) -> Outcome<bool> {
    Ok(client.admin().list_topics().await?.iter().any(|one| one.name == topic))
}

pub async fn create(client: &Client, topic: NewTopic) {
    insist(async || {
        client.admin().create_topics(std::slice::from_ref(&topic), false).await?;
        require(exists(client, &topic.name).await?, "the topic is missing")
    })
    .await;
}

pub async fn delete(client: &Client, topic: &str) {
    insist(async || {
        client.admin().delete_topics(&[topic]).await?;
        require(!exists(client, topic).await?, "the topic is still there")
    })
    .await;
}

/// Sets or unsets the retention of a topic, or the cluster's default.
pub async fn choose(client: &Client, topic: Option<String>, life_ms: Option<i64>) {
    let key = if topic.is_some() { "retention.ms" } else { "log.retention.ms" };
    let op = life_ms.map_or(ConfigOp::Delete, |life_ms| ConfigOp::Set(retention(life_ms)));
    let changes = [ConfigChange { name: key.to_owned(), op }];
    let resource = topic.map_or(ConfigResource::Broker(None), ConfigResource::Topic);
    insist(async || Ok(client.admin().alter_configs(&resource, &changes, false).await?)).await;
}

/// Writes one batch for each timestamp.
pub async fn write(client: &Client, topic: &str, partition: i32, timestamps: &[i64]) -> Log {
    let producer = Producer::new(client.clone(), ProducerConfig::default());
    let mut written = Log::new();
    for &timestamp_ms in timestamps {
        let record = ProducerRecord::new(topic).partition(partition).timestamp_ms(timestamp_ms);
        let stored = producer.send(record.value(timestamp_ms.to_string())).await.unwrap();
        written.insert(stored.offset.unwrap(), timestamp_ms);
    }
    written
}

pub async fn read(client: &Client, topic: &str, partition: i32) -> Log {
    insist(async || {
        let bound = async |spec| client.list_offset(topic, partition, spec).await.map(|found| found.offset.unwrap());
        let mut offset = bound(OffsetSpec::Earliest).await?;
        let end = bound(OffsetSpec::Latest).await?;
        let mut log = Log::new();
        while offset < end {
            let fetched = client.fetch_existing(topic, partition, offset, 1 << 20, Isolation::ReadCommitted).await?;
            for record in fetched.records().map(Result::unwrap) {
                log.insert(record.offset, str::from_utf8(&record.value.unwrap())?.parse()?);
            }
            offset = fetched.next_offset;
        }
        Ok(log)
    })
    .await
}

/// Waits until so many brokers serve, and every replica is in sync.
pub async fn await_health(client: &Client, brokers: usize) {
    let admin = client.admin();
    insist(async || {
        require(admin.describe_cluster().await?.brokers.len() == brokers, "a broker is missing")?;
        require(admin.list_partition_reassignments().await?.is_empty(), "a partition is moving")?;
        let topics = admin.list_topics().await?;
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
        for (_, topic) in admin.describe_topics(&names).await? {
            let partitions = topic?.partitions;
            let are_whole = partitions.iter().all(|one| one.leader.is_some() && one.isr.len() == one.replicas.len());
            require(are_whole, "a replica is not in sync")?;
        }
        Ok(())
    })
    .await;
}

/// Moves a topic to these brokers, and lets the first lead.
pub async fn move_to(client: &Client, topic: &str, brokers: Vec<i32>) {
    let admin = client.admin();
    let moves = [PartitionMove { topic: topic.to_owned(), partition: 0, brokers: Some(brokers.clone()) }];
    insist(async || Ok(admin.alter_partition_reassignments(&moves).await?.remove(0).2?)).await;
    insist(async || {
        admin.elect_leaders(Some(&[(topic, 0)])).await?;
        require(leader_of(client, topic).await == brokers[0], "another broker leads")
    })
    .await;
}

pub async fn leader_of(client: &Client, topic: &str) -> i32 {
    insist(async || {
        let described = client.admin().describe_topics(&[topic]).await?.remove(0).1?;
        Ok(described.partitions[0].leader.ok_or("no broker leads")?)
    })
    .await
}

/// Runs `tidemark topic restore --replace --yes`, from the recovery points of a generation if one is given.
pub async fn restore_topic(client: &Client, topic: &str, name: &str, generation: Option<u64>) {
    let admin = client.admin();
    let options = Options { topic: topic.to_owned(), name: name.to_owned(), replaces: true, ..Options::default() };
    insist(async || {
        let inventory = Inventory::query(&admin, Some(vec![topic.to_owned(), name.to_owned()])).await?;
        let source = match generation {
            Some(generation) => {
                let files = Files::Store(Box::new(points(generation).await));
                Source::backup(files, None, &inventory, &options, &mut Vec::new()).await?
            }
            None => Source::set_aside(&inventory, &options, &mut Vec::new())?,
        };
        let mut plan = Plan::new(&admin, &inventory, source, options.clone()).await?;
        if !plan.is_done {
            plan.verify(&admin, &|_, _| ()).await?;
            plan.run(&admin, &|_, _| ()).await?;
        }
        Ok(())
    })
    .await;
}

pub async fn points(generation: u64) -> Backups {
    let store = BUCKET.get().unwrap().without_faults();
    Backups::open(store, Some(generation), Identities::default(), |ms| ms.to_string()).await.unwrap()
}

/// Returns what a broker says about the store, once `is_ready` holds for it.
pub async fn await_store(client: &Client, is_ready: impl Fn(&DescribeStoreResponse) -> bool) -> DescribeStoreResponse {
    insist(async || {
        for broker in client.admin().describe_cluster().await?.brokers {
            let store = client.admin().describe_store(broker.id).await?;
            if is_ready(&store) {
                return Ok(store);
            }
        }
        Err("the store is not ready".into())
    })
    .await
}

/// Waits until a recovery point has all that was written, and returns its generation.
pub async fn await_point(client: &Client) -> u64 {
    let now_ms = wall_ms();
    await_store(client, |store| store.point_ms > now_ms).await.generation as u64
}

/// Runs `tidemark store adopt --yes --force`.
pub async fn adopt(client: &Client) {
    let request = AlterStoreRequest { action: ADOPT_UNCHECKED, ..Default::default() };
    insist(async || Ok(client.admin().alter_store(&request).await?)).await;
}

/// Returns the names of the objects that have a topic's records.
pub async fn slices(client: &Client, topic: &str) -> BTreeSet<String> {
    insist(async || {
        let topic_id = client.admin().describe_topics(&[topic]).await?.remove(0).1?.id.unwrap();
        let request = ExportSlicesRequest { topic_id, partition: 0, from_offset: 0 };
        let slices = client.admin().export_slices(topic, &request).await?;
        Ok(slices.iter().map(|slice| slice.name(topic_id, 0)).collect())
    })
    .await
}

/// Waits until the slices have all records of a topic, and returns their names.
pub async fn await_upload(client: &Client, topic: &str) -> BTreeSet<String> {
    insist(async || {
        let bound = async |spec| client.list_offset(topic, 0, spec).await.map(|found| found.offset.unwrap_or(-1));
        let uploaded_end = bound(OffsetSpec::Earliest).await?.max(bound(LAST_TIERED).await? + 1);
        require(uploaded_end == bound(OffsetSpec::Latest).await?, "records wait for their upload")
    })
    .await;
    slices(client, topic).await
}
