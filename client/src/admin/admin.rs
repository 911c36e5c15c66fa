//! The admin handle, its retry rules, and the ordering of results. The other files of this module add the operations.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kafka_protocol::{messages::TopicName, protocol::StrBytes};

use crate::{
    Client, ClientError, KafkaError,
    cluster::Cluster,
    connection::Connection,
    error::Subject,
    wire::{Call, controller_response::ControllerResponse},
};

/// One result per requested item, with its name, in request order.
pub type Outcomes<T> = Vec<(String, Result<T, ClientError>)>;
/// The results as the broker returns them, in any order.
pub(super) type Answers<T> = Vec<(String, Result<T, KafkaError>)>;

/// Inspects and changes a cluster. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Admin {
    client: Client,
}

impl Client {
    /// Returns a handle for administrative operations.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }
}

impl Admin {
    /// Admin calls over a client's connections.
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        self.client.cluster()
    }

    /// Sends a change to the controller.
    pub(super) async fn command<C>(&self, build: impl Fn(i16) -> C) -> Result<C::Response, ClientError>
    where
        C: Call<Response: ControllerResponse>,
    {
        let build = &build;
        self.change(|| self.cluster().controller(), |connection| async move { connection.call(build).await }).await
    }

    /// Sends a change. Only the connecting is retried, because nothing was sent then. After NOT_CONTROLLER, which a broker
    /// that is cut off gives too, one other broker gets the request.
    pub(super) async fn change<R: ControllerResponse, F, G>(
        &self,
        connect: impl Fn() -> F,
        send: impl Fn(Connection) -> G,
    ) -> Result<R, ClientError>
    where
        F: Future<Output = Result<Connection, ClientError>>,
        G: Future<Output = Result<R, ClientError>>,
    {
        let first = self.with_retries(&connect).await?;
        let response = send(first.clone()).await?;
        if response.is_not_controller()
            && self.cluster().find_other_controller(first.address()).await
            && let Ok(second) = connect().await
            && second.address() != first.address()
        {
            return send(second).await;
        }
        Ok(response)
    }

    /// Sends a change of several items and retries those that exceeded a quota, until the retry timeout. Such items
    /// were not changed, and the connection waits for the broker's throttle time.
    pub(super) async fn within_quota<T, F>(
        &self,
        names: &[&str],
        ask: impl Fn(Vec<String>) -> F,
    ) -> Result<Answers<T>, ClientError>
    where
        F: Future<Output = Result<Answers<T>, ClientError>>,
    {
        let mut backoff = self.cluster().backoff();
        let mut responses = ask(owned(names)).await?;
        loop {
            let refused: Vec<&String> =
                responses.iter().filter(|response| is_over_quota(response)).map(|(name, _)| name).collect();
            let open: Vec<&str> = names.iter().copied().filter(|name| refused.iter().any(|one| *one == name)).collect();
            if open.is_empty() || backoff.pause("a quota on changes of partitions is exceeded").await.is_err() {
                return Ok(responses);
            }
            // If the retry fails as a whole, the earlier results remain valid.
            let Ok(again) = ask(owned(&open)).await else { return Ok(responses) };
            responses.retain(|response| !is_over_quota(response));
            responses.extend(again);
        }
    }

    /// Runs a read-only operation and retries it after retriable errors.
    pub(super) async fn with_retries<T, F>(&self, ask: impl Fn() -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut backoff = self.cluster().backoff();
        loop {
            match ask().await {
                Err(error) if error.retryable() => backoff.pause(error).await?,
                done => return done,
            }
        }
    }

    /// Joins the lists of all brokers. A retry begins with new metadata, because others take over from a lost broker.
    pub(super) async fn list_of_all_brokers<T, F>(&self, ask: impl Fn(i32) -> F) -> Result<Vec<T>, ClientError>
    where
        F: Future<Output = Result<Vec<T>, ClientError>>,
    {
        self.with_retries(|| async {
            let mut all = Vec::new();
            for broker in self.cluster().describe(Some(&[])).await?.brokers {
                all.extend(ask(broker.id).await?);
            }
            Ok(all)
        })
        .await
    }

    /// Sends a read-only request to any broker, with retries.
    pub(super) async fn query<C: Call + Clone>(&self, request: &C) -> Result<C::Response, ClientError> {
        self.with_retries(|| async { self.cluster().any().await?.call(|_| request.clone()).await }).await
    }

    /// The timeout that the broker is given for a change.
    pub(super) fn timeout_ms(&self) -> i32 {
        let half: Duration = self.cluster().config.request_timeout / 2;
        i32::try_from(half.as_millis()).unwrap_or(i32::MAX)
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn is_over_quota<T>((_, response): &(String, Result<T, KafkaError>)) -> bool {
    response.as_ref().is_err_and(|error| error.code == KafkaError::THROTTLING_QUOTA_EXCEEDED)
}

/// Converts the error code of a request about one broker.
pub(super) fn of_broker(broker: i32, code: i16, message: Option<StrBytes>) -> Result<(), ClientError> {
    outcome(code, message, ()).map_err(|error| ClientError::kafka(Subject::Named(format!("broker {broker}")), error))
}

/// Sorts results into request order. A missing result becomes an error, and a repeated name gets its result again.
pub(super) fn in_order<'a, T: Clone>(
    names: impl Iterator<Item = &'a str>,
    responses: Answers<T>,
    subject: impl Fn(&str) -> Subject,
) -> Outcomes<T> {
    let responses: HashMap<String, Result<T, KafkaError>> = responses.into_iter().collect();
    let find = |name: &str| {
        let response = responses.get(name).cloned().unwrap_or_else(|| Err(left_out()));
        (name.to_owned(), response.map_err(|error| ClientError::kafka(subject(name), error)))
    };
    names.map(find).collect()
}

/// The error for an item that is missing from a response.
pub(super) fn left_out() -> KafkaError {
    KafkaError::new(KafkaError::UNKNOWN_SERVER_ERROR).with_message(Some("it is missing from the response"))
}

/// Converts an error code and its message into a result.
pub(crate) fn outcome<T>(code: i16, message: Option<StrBytes>, value: T) -> Result<T, KafkaError> {
    match KafkaError::from_code(code) {
        None => Ok(value),
        Some(error) => Err(error.with_message(message.map(|message| message.to_string()))),
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

#[cfg(test)]
mod tests {
    use tidemark_system::Mutex;

    use super::*;
    use crate::fake_broker::FakeCluster;

    #[tokio::test(start_paused = true)]
    async fn only_throttled_items_are_retried() {
        let admin = Client::connect(FakeCluster::new().config()).await.unwrap().admin();
        let requested = Mutex::new(Vec::new());
        let responses = admin.within_quota(&["a", "b", "c"], |names: Vec<String>| {
            let mut requested = requested.lock();
            requested.push(names.join(" "));
            let refuse = |name: &String| match (name.as_str(), requested.len()) {
                ("a", _) => Ok(()),
                ("b", 1) => Err(KafkaError::new(KafkaError::TOPIC_ALREADY_EXISTS)),
                (_, 3) => Ok(()),
                _ => Err(KafkaError::new(KafkaError::THROTTLING_QUOTA_EXCEEDED)),
            };
            std::future::ready(Ok(names.iter().map(|name| (name.clone(), refuse(name))).collect()))
        });
        let mut responses = responses.await.unwrap();
        responses.sort_by(|one, other| one.0.cmp(&other.0));
        let succeeded: Vec<bool> = responses.iter().map(|(_, response)| response.is_ok()).collect();
        assert_eq!(succeeded, [true, false, true]);
        assert_eq!(*requested.lock(), ["a b c", "c", "c"]);
    }

    #[test]
    fn a_duplicate_name_gets_two_results() {
        let responses = vec![("a".to_owned(), Ok(1)), ("b".to_owned(), Err(KafkaError::new(3)))];
        let found = in_order(["b", "a", "a", "c"].into_iter(), responses, |name| Subject::Topic(name.to_owned()));
        let found: Vec<_> = found.into_iter().map(|(_, found)| found.ok()).collect();
        assert_eq!(found, [None, Some(1), Some(1), None]);
    }
}
