//! Describes the releases and problems of Tidemark's brokers, and raises feature levels.

use kafka_protocol::messages::{UpdateFeaturesRequest, update_features_request::FeatureUpdateKey};

use super::{
    Admin,
    admin::{of_broker, outcome, text},
};
pub use crate::wire::broker::{BrokerProblem, BrokerRelease, BrokerTraffic};
use crate::{ClientError, error::Subject, mirror_link::version_served, wire::broker::DescribeBrokerRequest};

/// The state of one Tidemark broker.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerDescription {
    /// The cluster's level of the feature `tidemark.version`.
    pub level: i16,
    /// The releases of all registered brokers, including stopped ones, sorted by id.
    pub releases: Vec<BrokerRelease>,
    /// What an operator of this broker should know.
    pub problems: Vec<BrokerProblem>,
    /// Whether the broker gets no new partitions.
    pub is_cordoned: bool,
    /// What it has written and sent.
    pub traffic: BrokerTraffic,
    /// The free bytes of its disk that records cannot use.
    pub reserve_bytes: i64,
    /// The seconds until its disk is full, if that fills up.
    #[doc(hidden)]
    pub disk_full_in_s: Option<u64>,
    /// What an operator may want to know, although it is no problem.
    #[doc(hidden)]
    pub notes: Vec<String>,
}

impl Admin {
    /// Asks one broker for its state.
    ///
    /// # Errors
    /// The request failed, with [`ClientError::UnsupportedVersion`] for Apache Kafka and for Tidemark 0.1.0.
    pub async fn describe_broker(&self, broker_id: i32) -> Result<BrokerDescription, ClientError> {
        self.with_retries(|| async {
            let connection = self.cluster().broker(broker_id).await?;
            let version = version_served::<DescribeBrokerRequest>(&connection).await?;
            let response = connection.call_at(version, &DescribeBrokerRequest { broker_id }).await?;
            of_broker(broker_id, response.error_code, None)?;
            Ok(BrokerDescription {
                level: response.level,
                releases: response.releases,
                problems: response.problems,
                is_cordoned: response.is_cordoned,
                traffic: response.traffic,
                reserve_bytes: response.reserve_bytes,
                disk_full_in_s: u64::try_from(response.disk_full_in).ok().and_then(|seconds| seconds.checked_sub(1)),
                notes: response.notes,
            })
        })
        .await
    }

    /// Raises the cluster's level of a feature.
    ///
    /// # Errors
    /// The request failed, or the controller rejected the level.
    pub async fn raise_feature_level(&self, feature: &str, level: i16) -> Result<(), ClientError> {
        let update = FeatureUpdateKey::default().with_feature(text(feature)).with_max_version_level(level);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let response = self.command(|_| request.clone().with_timeout_ms(self.timeout_ms())).await?;
        let mut results = response.results.into_iter();
        outcome(response.error_code, response.error_message, ())
            .and_then(|()| results.try_for_each(|result| outcome(result.error_code, result.error_message, ())))
            .map_err(|error| ClientError::kafka(Subject::Cluster, error))
    }
}
