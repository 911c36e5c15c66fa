//! Points out topics with one replica in a cluster that could keep three. One is the default, as in Kafka.

use std::collections::BTreeSet;

use tidemark_client::wire::own_topics::REPLICAS;

const NAMED_MAX: usize = 3;

/// Returns a note about such topics, unless there are none or the cluster has too few brokers.
pub(crate) fn note(topics: &BTreeSet<&str>, brokers: usize) -> Option<String> {
    let named = Vec::from_iter(topics.iter().copied().take(NAMED_MAX)).join(", ");
    let subject = match topics.len() {
        _ if brokers < REPLICAS => return None,
        0 => return None,
        1 => format!("topic {named} has"),
        2..=NAMED_MAX => format!("topics {named} have"),
        count => format!("topics {named} and {} more have", count - NAMED_MAX),
    };
    Some(format!(
        "note: {subject} only one replica, so records are unavailable while a broker is down; \
         `tidemark cluster replicate` adds replicas"
    ))
}
