//! The clients of one cluster of a flow, with the topic operations that several jobs need.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{
    Admin, Client, ClientConfig, ClientError, KafkaError, ProduceError, Producer, ProducerConfig, ProducerRecord,
    admin::NewTopic, cluster::TopicMetadata, wire::own_topics::RELAY_STATE,
};
use tokio::time::Instant;

use super::{
    config::{Endpoint, InternalTopic, Replicas},
    error::FlowError,
    state::is_state_topic,
};
use crate::{Selection, discovery::Listing, lookup::has_code};

/// Topics by name.
pub(crate) type Topics = BTreeMap<String, Arc<TopicMetadata>>;

/// How long a client retries a request before the flow handles the failure.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// Internal topics are read in full at every start, so their segments are kept small enough to be compacted early.
const INTERNAL_SEGMENT_BYTES: &str = "16777216";

/// One client per role.
#[derive(Debug, Clone)]
pub(crate) struct Clients {
    pub cluster_id: String,
    /// How long one small request took.
    pub round_trip: Duration,
    pub admin: Admin,
    pub consumer: Client,
    pub producer: Client,
}

/// Connects without retries.
pub(crate) async fn connect(alias: &str, config: &ClientConfig) -> Result<Client, FlowError> {
    let mut config = config.clone();
    config.retry.timeout = config.retry.timeout.min(RETRY_TIMEOUT);
    Client::connect_once(config).await.map_err(|error| FlowError::Connect { alias: alias.to_owned(), error })
}

/// Whether two clients reach the same cluster. The id alone does not tell, because container images have a fixed one.
pub(crate) async fn is_same_cluster(one: &Admin, other: &Admin) -> Result<bool, ClientError> {
    let (one, other) = (one.describe_cluster().await?, other.describe_cluster().await?);
    Ok(one.cluster_id == other.cluster_id && one.brokers.iter().any(|broker| other.brokers.contains(broker)))
}

/// Describes topics. Those that do not exist yet, or that the user may not see, are left out.
pub(crate) async fn describe(admin: &Admin, names: &[String]) -> Result<Topics, ClientError> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let described = admin.describe_topics(&names).await?;
    Ok(described.into_iter().filter_map(|(name, topic)| Some((name, Arc::new(topic.ok()?)))).collect())
}

/// Returns the names of the selected topics. The positions of other flows are never relayed.
pub(crate) fn selected_names(listing: &Listing, selection: &Selection) -> Vec<String> {
    listing.selected(selection).map(|topic| topic.name.clone()).filter(|name| !is_state_topic(name)).collect()
}

/// Sends records and waits until all are acknowledged.
pub(crate) async fn send_all(producer: &Producer, records: Vec<ProducerRecord>) -> Result<(), ProduceError> {
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        deliveries.push(producer.queue(record).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

impl Clients {
    pub async fn connect(endpoint: &Endpoint) -> Result<Self, FlowError> {
        // A login that fails is tried only once.
        let admin = connect(&endpoint.alias, &endpoint.admin).await?.admin();
        let described = async {
            let begun = Instant::now();
            Ok((admin.describe_cluster().await?.cluster_id, begun.elapsed()))
        };
        let (consumer, producer, (cluster_id, round_trip)) = tokio::try_join!(
            connect(&endpoint.alias, &endpoint.consumer),
            connect(&endpoint.alias, &endpoint.producer),
            described,
        )?;
        Ok(Self { cluster_id, round_trip, admin, consumer, producer })
    }

    /// Describes the selected topics. The request also tells the consumer's client about new brokers.
    pub async fn selected(&self, selection: &Selection) -> Result<(Topics, Listing), ClientError> {
        let listing = Listing::read(&self.admin).await?;
        Ok((describe(&self.consumer.admin(), &selected_names(&listing, selection)).await?, listing))
    }

    pub async fn find(&self, topic: &str) -> Result<Option<Arc<TopicMetadata>>, ClientError> {
        Ok(describe(&self.admin, &[topic.to_owned()]).await?.remove(topic))
    }

    /// Creates a topic, or only validates it. A topic that exists already is not an error.
    pub async fn create(
        &self,
        mut topic: NewTopic,
        replicas: Replicas,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let (Replicas::Exactly(factor) | Replicas::Preferably(factor)) = replicas;
        topic.replication_factor = Some(factor);
        loop {
            let created = self.admin.create_topics(std::slice::from_ref(&topic), validate_only).await?;
            let Some((_, Err(error))) = created.into_iter().next() else { return Ok(()) };
            if has_code(&error, KafkaError::TOPIC_ALREADY_EXISTS) {
                return Ok(());
            }
            let may_lower = matches!(replicas, Replicas::Preferably(_)) && topic.replication_factor.take().is_some();
            if !may_lower || !has_code(&error, KafkaError::INVALID_REPLICATION_FACTOR) {
                return Err(error);
            }
            if !validate_only {
                tracing::info!(
                    topic = topic.name,
                    factor,
                    "too few brokers for the replication factor; using the cluster's default"
                );
            }
        }
    }

    /// Creates an internal topic unless it exists, so that a user without the permission to create topics can use it.
    pub async fn ensure(&self, topic: &InternalTopic) -> Result<(), ClientError> {
        if self.find(&topic.name).await?.is_some() {
            return Ok(());
        }
        let new = NewTopic::new(&topic.name).partitions(1).config("cleanup.policy", "compact");
        let declared = if is_state_topic(&topic.name) { NewTopic::own(&topic.name, &RELAY_STATE) } else { new.clone() };
        let tuned = declared.config("segment.bytes", INTERNAL_SEGMENT_BYTES);
        match self.create(tuned, topic.replicas, false).await {
            // Some hosted clusters restrict the segment size.
            Err(error) if !error.retryable() => self.create(new, topic.replicas, false).await,
            created => created,
        }
    }

    /// Returns a producer for internal topics.
    pub fn record_producer(&self) -> Producer {
        let config = ProducerConfig {
            buffer_bytes: 1 << 20,
            delivery_timeout: RETRY_TIMEOUT,
            waits_while_acknowledged: true,
            ..ProducerConfig::default()
        };
        Producer::new(self.producer.clone(), config)
    }
}
