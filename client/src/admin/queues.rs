//! Asks all brokers for the receivers of queues, and for the queues with dead records.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::Admin;
use crate::{
    ClientError,
    mirror_link::version_served,
    wire::queue_admin::{SurveyQueuesRequest, SurveyQueuesResponse},
};

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

impl Admin {
    /// Returns what all brokers know of one queue or of all, and the brokers that have not answered.
    ///
    /// # Errors
    /// The brokers cannot be listed.
    #[doc(hidden)]
    pub async fn survey_queues(&self, group: Option<&str>) -> Result<(SurveyQueuesResponse, Vec<i32>), ClientError> {
        let request = &SurveyQueuesRequest { group_id: group.map(str::to_owned) };
        let ask = |id| async move {
            let connection = self.cluster().broker(id).await?;
            connection.call_at(version_served::<SurveyQueuesRequest>(&connection).await?, request).await
        };
        let ids = Vec::from_iter(self.describe_cluster().await?.brokers.iter().map(|broker| broker.id));
        let answers = join_all(Vec::from_iter(ids.iter().map(|id| timeout(ANSWER_WITHIN, ask(*id))))).await;
        let (mut all, mut silent) = (SurveyQueuesResponse::default(), Vec::new());
        for (id, answer) in ids.into_iter().zip(answers) {
            match answer {
                Ok(Ok(SurveyQueuesResponse { receivers, dead, polled })) => {
                    all.receivers.extend(receivers);
                    all.dead.extend(dead);
                    all.polled.extend(polled);
                }
                Ok(Err(ClientError::UnsupportedVersion { .. })) => {}
                _ => silent.push(id),
            }
        }
        Ok((all, silent))
    }
}
