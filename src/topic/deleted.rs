//! `tidemark topic list --deleted`.

use serde_json::json;
use tidemark_client::Admin;
use tidemark_operations::backup::one_topic::Inventory;

use crate::{failure::Failure, output, time};

pub(super) async fn list(admin: &Admin, as_json: bool) -> Result<(), Failure> {
    let inventory = Inventory::query(admin, None).await?;
    let mut all = Vec::from_iter(inventory.topics.values().filter_map(|one| Some((one, one.first_removal_ms()?))));
    all.sort_by_key(|(one, removed_ms)| (&one.topic.name, *removed_ms));
    for (one, removed_ms) in &all {
        let topic = &one.topic;
        let amount = one.amount();
        let until_ms = removed_ms.saturating_add(inventory.undo_ms);
        let cause = if topic.deleted_ms == 0 { "retention" } else { "deletion" };
        let object = json!({"topic": topic.name, "id": topic.id.to_string(), "cause": cause, "records": amount.records, "removed_ms": removed_ms, "until_ms": until_ms});
        // The sources of a restore stay beyond their time.
        let until =
            if until_ms > time::now_ms() { format!("until {}", time::format(until_ms)) } else { "for now".to_owned() };
        let is_partial = topic.origin.as_ref().is_some_and(|origin| origin.is_loading());
        let text = format!(
            "{}{}: {} removed by {cause}, restorable {until}, id {}",
            topic.name,
            if is_partial { " (an unfinished restore)" } else { "" },
            amount.describe(time::now_ms()),
            topic.id
        );
        output::result(as_json, &object, &text)?;
    }
    for id in &inventory.silent {
        output::note(&format!("warning: broker {id} does not answer, and may have more"));
    }
    if all.is_empty() && !as_json {
        output::note("no deleted records are set aside");
    }
    Ok(())
}
