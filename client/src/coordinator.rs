//! Finds the coordinator of a group or of a transactional id, and sends requests to it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use kafka_protocol::{messages::FindCoordinatorRequest, protocol::StrBytes};

use crate::{
    ClientError, KafkaError,
    cluster::{Cluster, Purpose},
    connection::Connection,
    error::Subject,
    wire::Call,
};

/// The coordinator is not known.
const UNKNOWN_NODE: i32 = -1;
/// ApiVersions does not list Tidemark's own requests, whose keys begin here.
const FIRST_OWN_KEY: i16 = 30_000;

/// The key type of FindCoordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CoordinatorType {
    Group = 0,
    Transactions = 1,
}

/// The coordinator of one key. It is looked up on first use and after it has moved.
#[derive(Debug)]
pub(crate) struct Coordinator {
    cluster: Arc<Cluster>,
    coordinated: CoordinatorType,
    key: String,
    /// Node id.
    known: AtomicI32,
}

/// When a request is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// The request is idempotent.
    Always,
    /// Only after a retriable error code, because a request without a response may have been executed.
    IfRefused,
}

impl Coordinator {
    pub(crate) fn of_group(cluster: &Arc<Cluster>, group: &str) -> Self {
        Self::new(cluster, CoordinatorType::Group, group)
    }

    pub(crate) fn new(cluster: &Arc<Cluster>, coordinated: CoordinatorType, key: &str) -> Self {
        Self { cluster: Arc::clone(cluster), coordinated, key: key.to_owned(), known: AtomicI32::new(UNKNOWN_NODE) }
    }

    /// Sends a request. After a retriable error, it looks up the coordinator again and retries.
    pub(crate) async fn ask<C: Call, T>(
        &self,
        retry: RetryPolicy,
        build: impl Fn(i16) -> C,
        read: impl Fn(i32, C::Response) -> Result<T, KafkaError>,
    ) -> Result<T, ClientError> {
        let mut backoff = self.cluster.backoff();
        loop {
            let (searching, result) = match self.connect().await {
                Err(error) => (true, Err(error)),
                Ok((id, connection)) => {
                    let wait_max = self.cluster.config.request_timeout;
                    (false, self.exchange(connection, wait_max, &build, |response| read(id, response)).await)
                }
            };
            match result {
                Err(error) if error.retryable() && (searching || retry.allows(&error)) => backoff.pause(error).await?,
                done => return done,
            }
        }
    }

    /// Sends a request once. The coordinator may delay the response for `wait_max`.
    pub(crate) async fn call_once<C: Call, T>(
        &self,
        wait_max: Duration,
        build: impl Fn(i16) -> C,
        read: impl FnOnce(C::Response) -> Result<T, KafkaError>,
    ) -> Result<T, ClientError> {
        let (_, connection) = self.connect().await?;
        self.exchange(connection, wait_max, build, read).await
    }

    async fn exchange<C: Call, T>(
        &self,
        connection: Connection,
        wait_max: Duration,
        build: impl Fn(i16) -> C,
        read: impl FnOnce(C::Response) -> Result<T, KafkaError>,
    ) -> Result<T, ClientError> {
        let result = match C::KEY {
            ..FIRST_OWN_KEY => connection.call_within(wait_max, build).await,
            _ => {
                async {
                    let version = crate::mirror_link::version_served::<C>(&connection).await?;
                    connection.call_at(version, &build(version)).await
                }
                .await
            }
        };
        let result = result.and_then(|response| {
            self.cluster.give_back(Purpose::Coordinator, connection);
            read(response).map_err(|error| ClientError::kafka(self.subject(), error))
        });
        if result.as_ref().is_err_and(ClientError::retryable) {
            self.known.store(UNKNOWN_NODE, Ordering::Relaxed);
        }
        result
    }

    /// Returns the coordinator's id and an exclusive connection, so that a delayed response blocks no other request.
    fn connect(&self) -> BoxFuture<'_, Result<(i32, Connection), ClientError>> {
        Box::pin(async move {
            let id = match self.known.load(Ordering::Relaxed) {
                UNKNOWN_NODE => self.find().await?,
                id => id,
            };
            let connected = match self.cluster.lend(id, Purpose::Coordinator).await {
                Ok(connection) => Ok(connection),
                Err(_) => {
                    // The coordinator may be newer than the cached list of brokers.
                    self.known.store(UNKNOWN_NODE, Ordering::Relaxed);
                    self.cluster.describe(Some(&[])).await?;
                    self.cluster.lend(id, Purpose::Coordinator).await
                }
            };
            let connection = connected?;
            self.known.store(id, Ordering::Relaxed);
            Ok((id, connection))
        })
    }

    async fn find(&self) -> Result<i32, ClientError> {
        let key = || StrBytes::from_string(self.key.clone());
        let build = |version| {
            let request = FindCoordinatorRequest::default().with_key_type(self.coordinated as i8);
            if version < 4 { request.with_key(key()) } else { request.with_coordinator_keys(vec![key()]) }
        };
        let response = self.cluster.any().await?.call(build).await?;
        let (code, message, broker) = match response.coordinators.into_iter().next() {
            Some(found) => (found.error_code, found.error_message, found.node_id.0),
            None => (response.error_code, response.error_message, response.node_id.0),
        };
        match KafkaError::from_code(code) {
            None => Ok(broker),
            Some(error) => {
                let error = error.with_message(message.map(|message| message.to_string()));
                Err(ClientError::kafka(self.subject(), error))
            }
        }
    }

    /// Names the group or transactional id for error messages.
    fn subject(&self) -> Subject {
        match self.coordinated {
            CoordinatorType::Group => Subject::Named(format!("group {}", self.key)),
            CoordinatorType::Transactions => Subject::Named(format!("transactional id {}", self.key)),
        }
    }
}

impl RetryPolicy {
    fn allows(self, error: &ClientError) -> bool {
        self == Self::Always || error.kafka_error().is_some() || matches!(error, ClientError::Connect { .. })
    }
}
