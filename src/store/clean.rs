//! `tidemark store clean`: lists and deletes the records in the store that the cluster does not have.

use std::time::Duration;

use clap::Args;
use futures_util::future::try_join_all;
use serde_json::json;
use tidemark_client::{Admin, ClientError, error::Subject, wire::slice::POINTS_FOLDER};
use tidemark_messages::store_upkeep::{DELETE, LIST, SurveyStoreRequest, SurveyStoreResponse, UnknownRecords};

use crate::{connect::Bootstrap, failure::Failure, output, time};

const EXAMPLES: &str = r#"Examples:
  tidemark store clean          lists the records
  tidemark store clean --yes    deletes them for good

A cluster that has started from an older disk image or recovery point leaves the newer objects alone. With --json, a line per folder and topic:
  {"folder":"s3://plant-history/core/5c1e0d7a9b3f2468/points","topic":"orders","records":1400,"deleted":false}"#;

/// Deletes the records in the store that this cluster neither has nor has deleted
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Clean {
    /// Apply the change instead of only printing it
    #[arg(long)]
    yes: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Asks every running broker.
pub(super) async fn survey(admin: &Admin, action: i8) -> Result<Vec<SurveyStoreResponse>, Failure> {
    let brokers = admin.describe_cluster().await?.brokers;
    Ok(try_join_all(brokers.iter().map(|broker| survey_broker(admin, broker.id, action))).await?)
}

async fn survey_broker(admin: &Admin, broker: i32, action: i8) -> Result<SurveyStoreResponse, ClientError> {
    // A survey lists the objects of every partition.
    let mut response = admin.send_to_broker(broker, &SurveyStoreRequest { action }, Duration::from_secs(3600)).await?;
    Admin::check(Subject::Named(format!("broker {broker}")), response.error_code, response.error_message.take())?;
    Ok(response)
}

/// Says how to get the records back.
pub(super) fn advice(unknown: &[&UnknownRecords]) -> String {
    match unknown.iter().find(|one| one.folder.ends_with(POINTS_FOLDER)) {
        Some(UnknownRecords { folder, .. }) => format!(
            "`tidemark topic restore TOPIC --from {folder} --as NAME` brings back what the recovery points have of them"
        ),
        None => "no recovery point has them, so only the original's disks or a backup can bring them back".to_owned(),
    }
}

impl Clean {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        super::status::describe(&admin).await?;
        let responses = survey(&admin, if self.yes { DELETE } else { LIST }).await?;
        let unknown = Vec::from_iter(responses.iter().flat_map(|response| &response.unknown));
        for one in &unknown {
            let object =
                json!({"folder": one.folder, "topic": one.topic, "records": one.amount.records, "deleted": self.yes});
            let verb = if self.yes { "has deleted" } else { "would delete" };
            output::result(self.json, &object, &format!("this {verb} {}", one.describe(time::now_ms())))?;
        }
        match unknown.first() {
            None => output::note("the running brokers find no records in the store that the cluster lacks"),
            Some(_) if !self.yes => output::note(&format!("{}\nnothing was changed; add --yes", advice(&unknown))),
            Some(_) => {}
        }
        Ok(())
    }
}
