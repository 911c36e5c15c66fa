//! Counts the records that new settings would delete at the sites, for `edge apply`, `edge settings` and a change of labels.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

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

/// Returns the changes of limits between two documents. A site that had no value of its own returns to its default.
fn new_limits(before: Option<&Document>, after: Option<&Document>) -> Vec<Changes> {
    let items = BTreeSet::from_iter(before.into_iter().chain(after).flat_map(|document| document.settings.keys()));
    let of_topics = items.into_iter().filter_map(|item| {
        let changes = Vec::from_iter(Limits::KEYS.iter().filter_map(|&key| {
            let [old, new] = [before, after].map(|document| document?.settings.get(item)?.get(key));
            let op = new.cloned().map_or(ConfigOp::Delete, ConfigOp::Set);
            (old != new && new.is_none_or(|value| value != "-1")).then(|| ConfigChange { name: key.to_owned(), op })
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

/// Returns what a site would lose if it left these documents.
pub(super) async fn of_leaving(operator: &Operator, site: &str, documents: &[&Document]) -> Vec<String> {
    let limits = Vec::from_iter(documents.iter().flat_map(|document| new_limits(Some(document), None)));
    if limits.is_empty() {
        return Vec::new();
    }
    match timeout(WAIT, ask(operator, site, &limits)).await {
        Ok(Ok(sentences)) => sentences.iter().map(|sentence| format!("warning: {site}: {sentence}")).collect(),
        _ => vec![format!(
            "warning: the records that {site} loses can be counted only while it is online and runs with --expose kafka"
        )],
    }
}

/// Returns what the first sites that can be asked would lose, and names the others.
pub(super) async fn warnings(operator: &Operator, SettingsPlan { before, after, sites }: &SettingsPlan) -> Vec<String> {
    let of_sites = sites.iter().map(|(site, own)| {
        let [old, new] =
            [before, after].map(|one| one.current.as_ref().filter(|document| document.selects(site, &own.labels)));
        (site, new_limits(old, new))
    });
    let mut uncounted = BTreeMap::from_iter(of_sites.filter(|(_, limits)| !limits.is_empty()));
    let asked = Vec::from_iter(uncounted.keys().copied().filter(|site| sites[*site].is_online).take(ASKED_MAX));
    let answers = join_all(asked.iter().map(|site| timeout(WAIT, ask(operator, site, &uncounted[site])))).await;
    let mut lines = Vec::new();
    for (site, answer) in asked.into_iter().zip(answers) {
        if let Ok(Ok(sentences)) = answer {
            lines.extend(sentences.iter().map(|sentence| format!("warning: {site}: {sentence}")));
            uncounted.remove(site);
        }
    }
    if !uncounted.is_empty() {
        lines.push(format!(
            "warning: the new limits of {} may delete records at {}; a plan counts them at up to {ASKED_MAX} sites that are \
             online and run with --expose kafka, and every site reports them when it applies the change",
            named(BTreeSet::from_iter(uncounted.values().flatten().map(|(topic, _)| topic))),
            named(uncounted.keys().copied())
        ));
    }
    lines
}
