//! The options that choose records of a queue.

use clap::Args;
use tidemark_client::Client;
use tidemark_operations::group::queue_records::QueueRecords;

use super::describe::{members, missing};
use crate::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct Place {
    /// Name of the share group
    pub group: String,
    /// Only the records of this topic; may be repeated
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Only the records of this partition
    #[arg(long, short, value_name = "N")]
    pub partition: Option<i32>,
}

impl Place {
    pub async fn open(&self, client: &Client) -> Result<QueueRecords, Failure> {
        members(&client.admin(), &self.group).await?.ok_or_else(|| missing(&self.group))?;
        Ok(QueueRecords::open(client, &self.group, &self.topic).await?.in_partition(self.partition))
    }
}
