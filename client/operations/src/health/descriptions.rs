//! Asks all running brokers for their releases and problems, for `cluster status` and `cluster upgrade`.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use tidemark_client::{
    Admin, ClientError,
    admin::{BrokerDescription, BrokerProblem, ConfigResource},
    cluster::Broker,
    wire::{
        broker::kind,
        broker_files::{self, File, UPGRADE_ADVICE, UPGRADE_DANGER},
    },
};
use tokio::time::timeout;

use crate::BROKER_TIMEOUT;

/// The response of each broker. A broker that did not respond in time has no entry.
pub struct Descriptions(pub BTreeMap<i32, Result<BrokerDescription, ClientError>>);

impl Descriptions {
    /// Asks these brokers.
    pub async fn query(admin: &Admin, brokers: &[Broker]) -> Self {
        let calls = brokers.iter().map(|broker| async move {
            Some((broker.id, timeout(BROKER_TIMEOUT, admin.describe_broker(broker.id)).await.ok()?))
        });
        let mut all = Self(join_all(calls).await.into_iter().flatten().collect());
        if all.0.len() > 1 && all.newest().is_some_and(|newest| newest.level < broker_files::FIRST_LEVEL) {
            all.compare_files(admin).await;
        }
        all
    }

    /// Adds the differences that the brokers cannot see themselves at their level. That takes DescribeConfigs.
    async fn compare_files(&mut self, admin: &Admin) {
        let files = self.files(admin, &[]).await;
        let messages = [broker_files::unreplicated_differences(&files), broker_files::differences(&files)].concat();
        if let Some(first) = self.0.values_mut().flatten().next() {
            first.problems.extend(messages.into_iter().map(|message| BrokerProblem::new(broker_files::KIND, message)));
        }
    }

    /// Whether level 3 would shorten the retention of these absent brokers, if their files say nothing.
    #[doc(hidden)]
    pub async fn upgrade_endangers(&self, admin: &Admin, absent: &[i32]) -> bool {
        let differences = broker_files::unreplicated_differences(&self.files(admin, absent).await);
        differences.iter().any(|message| message.ends_with(UPGRADE_DANGER))
    }

    /// Returns the brokers' files with the cluster's dynamic settings on top. Those of the `absent` ones count as empty.
    async fn files(&self, admin: &Admin, absent: &[i32]) -> BTreeMap<i32, File> {
        let calls = self.0.keys().copied().filter(|id| !absent.contains(id)).map(|id| async move {
            let settings = timeout(BROKER_TIMEOUT, admin.describe_static_configs(id)).await.ok()?.ok()?;
            Some((id, settings.into_iter().filter_map(|(key, value)| Some((key, value?))).collect::<File>()))
        });
        let files = join_all(Vec::from_iter(calls)).await;
        let dynamic = timeout(BROKER_TIMEOUT, admin.describe_configs(&[ConfigResource::Broker(None)])).await;
        let dynamic = dynamic.ok().and_then(|described| crate::only(described.ok()?).ok()).unwrap_or_default();
        let empty = absent.iter().map(|id| (*id, File::new()));
        let shared = files.into_iter().flatten().chain(empty).map(|(id, mut file)| {
            file.extend(dynamic.iter().filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))));
            (id, broker_files::shared_part(&file))
        });
        shared.collect()
    }

    /// Returns why a move of partitions can delete records, which it can only below feature level 3.
    #[doc(hidden)]
    pub fn retention_conflict(&self) -> Option<&str> {
        let mut messages = self.problems().map(|(_, problem)| problem.message.as_str());
        messages.find(|message| [UPGRADE_ADVICE, UPGRADE_DANGER].iter().any(|end| message.ends_with(end)))
    }

    /// Returns the description with the highest level, which is the most recent one.
    pub fn newest(&self) -> Option<&BrokerDescription> {
        self.0.values().flatten().max_by_key(|description| description.level)
    }

    /// Returns the highest level that all registered brokers support.
    pub fn common_level(&self) -> Option<i16> {
        self.newest()?.releases.iter().map(|broker| broker.level_max).min()
    }

    /// Returns the kind and a line for each problem. One that concerns the whole cluster appears once.
    pub fn problem_lines(&self) -> impl Iterator<Item = (&str, String)> {
        let mut seen = BTreeSet::new();
        self.problems().filter_map(move |(broker, BrokerProblem { kind, message })| match kind::is_of_cluster(kind) {
            true => seen.insert(message).then(|| (kind.as_str(), message.clone())),
            false => Some((kind.as_str(), format!("broker {broker}: {message}"))),
        })
    }

    /// Whether another broker reports why this one does not answer.
    pub(crate) fn explains_silence_of(&self, id: i32) -> bool {
        let subject = format!("broker {id} ");
        self.problems().any(|(_, one)| one.kind == kind::BROKER_DOWN && one.message.starts_with(&subject))
    }

    /// Whether a broker reports that it leaves its work to the others.
    pub(crate) fn is_impaired(&self, id: i32) -> bool {
        self.problems().any(|(broker, one)| broker == id && one.kind == kind::IMPAIRED)
    }

    /// Returns the problems of all brokers, each with its broker's id.
    pub fn problems(&self) -> impl Iterator<Item = (i32, &BrokerProblem)> {
        let described = self.0.iter().filter_map(|(id, description)| Some((*id, description.as_ref().ok()?)));
        described.flat_map(|(id, description)| description.problems.iter().map(move |problem| (id, problem)))
    }
}
