//! Counts the records that new settings would delete at the sites, for the plan of `edge apply`.

use std::time::Duration;

use futures_util::future::join_all;
use tidemark_client::{
    Client,
    admin::{ConfigChange, ConfigOp},
};
use tidemark_link::{
    Operator,
    settings::{Document, SettingsPlan},
};
use tidemark_operations::deletion::{Effect, Limits};
use tokio::time::timeout;

use super::apply::named;
use crate::{failure::Failure, time};

/// A plan must not use the link of every site.
const ASKED_MAX: usize = 10;
const WAIT: Duration = Duration::from_secs(20);

/// The changes of one topic's limits.
type Changes = (String, Vec<ConfigChange>);

/// Returns the limits that the sites do not have from the former document.
fn new_limits(before: Option<&Document>, after: &Document) -> Vec<Changes> {
    let before = before.filter(|before| before.select == after.select);
    let of_topics = after.settings.iter().filter_map(|(item, values)| {
        let former = before.and_then(|before| before.settings.get(item));
        let changes = Vec::from_iter(Limits::KEYS.iter().filter_map(|&key| {
            let value = values.get(key).filter(|value| former.and_then(|former| former.get(key)) != Some(value))?;
            (value != "-1").then(|| ConfigChange { name: key.to_owned(), op: ConfigOp::Set(value.clone()) })
        }));
        Some((item.strip_prefix("topics.")?.to_owned(), changes))
    });
    of_topics.filter(|(_, changes)| !changes.is_empty()).collect()
}

async fn ask(operator: &Operator, site: &str, limits: &[Changes]) -> Result<Vec<String>, Failure> {
    let service = format!("{site}/kafka");
    operator.check(&service).await?;
    let admin = Client::connect_once(operator.client_config(&service)).await?.admin();
    let topics = admin.list_topics().await?;
    let mut sentences = Vec::new();
    for (topic, changes) in limits.iter().filter(|(name, _)| topics.iter().any(|topic| topic.name == *name)) {
        sentences.extend(Effect::of_change(&admin, topic, changes, time::now_ms()).await.sentences);
    }
    Ok(sentences)
}

/// Returns what the first sites that can be asked would lose, and names the others.
pub(super) async fn warnings(operator: &Operator, SettingsPlan { before, after, sites }: &SettingsPlan) -> Vec<String> {
    let Some(document) = &after.current else { return Vec::new() };
    let limits = new_limits(before.current.as_ref(), document);
    if limits.is_empty() {
        return Vec::new();
    }
    let mut uncounted = Vec::from_iter(sites.keys().filter(|site| document.selects(site, &sites[*site].labels)));
    let asked = Vec::from_iter(uncounted.iter().copied().filter(|site| sites[*site].is_online).take(ASKED_MAX));
    let answers = join_all(asked.iter().map(|site| timeout(WAIT, ask(operator, site, &limits)))).await;
    let mut lines = Vec::new();
    for (site, answer) in asked.into_iter().zip(answers) {
        if let Ok(Ok(sentences)) = answer {
            lines.extend(sentences.iter().map(|sentence| format!("warning: {site}: {sentence}")));
            uncounted.retain(|other| *other != site);
        }
    }
    if !uncounted.is_empty() {
        lines.push(format!(
            "warning: the new limits of {} may delete records at {}; a plan counts them at up to {ASKED_MAX} sites that are \
             online and run with --expose kafka, and every site reports them when it applies the change",
            named(limits.iter().map(|(topic, _)| topic)),
            named(uncounted)
        ));
    }
    lines
}
