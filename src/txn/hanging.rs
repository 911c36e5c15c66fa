//! Finds hanging transactions, which are open in a partition but unknown to every coordinator. `abort` ends them.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_client::{
    Admin, KafkaError,
    admin::{ProducerState, TransactionDescription, TransactionFilter},
};

use crate::failure::Failure;

/// A transaction that is open in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    /// The offset of the transaction's first record.
    pub start_offset: i64,
    pub producer: ProducerState,
    /// The id under which a coordinator tracks the transaction, or `None` if it hangs.
    pub transactional_id: Option<String>,
}

/// Returns the open transactions in the order of the partitions.
pub(super) async fn open(admin: &Admin, partitions: &[(&str, i32)]) -> Result<Vec<OpenTransaction>, Failure> {
    let mut found = Vec::new();
    for (topic, partition, producers) in admin.describe_producers(partitions).await {
        for producer in producers? {
            let Some(start_offset) = producer.transaction_start else { continue };
            found.push(OpenTransaction {
                topic: topic.clone(),
                partition,
                start_offset,
                producer,
                transactional_id: None,
            });
        }
    }
    if found.is_empty() {
        return Ok(found);
    }
    let owners = owners(admin, &found).await?;
    for open in &mut found {
        let owner = owners.get(&open.producer.producer_id);
        open.transactional_id = owner.filter(|owner| will_end(owner, open)).map(|owner| owner.transactional_id.clone());
    }
    Ok(found)
}

/// Returns the coordinators' descriptions of the transactions, by producer id.
async fn owners(admin: &Admin, open: &[OpenTransaction]) -> Result<BTreeMap<i64, TransactionDescription>, Failure> {
    let producers: BTreeSet<_> = open.iter().map(|open| open.producer.producer_id).collect();
    let filter = TransactionFilter { producer_ids: producers.into_iter().collect(), ..TransactionFilter::default() };
    let listed = admin.list_transactions(&filter).await?;
    let ids: Vec<_> = listed.iter().map(|listed| listed.transactional_id.as_str()).collect();
    let mut owners = BTreeMap::new();
    for (_, described) in admin.describe_transactions(&ids).await {
        match described {
            Ok(described) => drop(owners.insert(described.producer_id, described)),
            // The id expired after it was listed.
            Err(error) if is_unknown(error.kafka_error()) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(owners)
}

fn is_unknown(error: Option<&KafkaError>) -> bool {
    error.is_some_and(|error| error.code == KafkaError::TRANSACTIONAL_ID_NOT_FOUND)
}

/// Returns whether the coordinator still has to write a marker to this partition.
fn will_end(owner: &TransactionDescription, open: &OpenTransaction) -> bool {
    owner.partitions.iter().any(|(topic, partition)| *topic == open.topic && *partition == open.partition)
}
