//! The core configures the edge, and a route with windows that it has added runs through power cuts.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidemark_client::{Client, Event, Isolation, TopicReader, TopicReaderConfig, admin::ConfigResource};
use tidemark_link::{
    Operator,
    settings::{SettingsChange, SettingsRequest, SettingsState},
};
use tidemark_server::os::random::Random;

use super::{
    clients,
    sites::{CORE, Sites, name_of},
};
use crate::plan::one_of;

pub const PRIVATE: &str = "private";
const PULSES: &str = "pulses";
const SUMS: &str = "sums";
const RETENTION: &str = "retention.ms";

/// Stores a document with another retention, or takes the last change back.
pub fn change(sites: &mut Sites, random: &Random) {
    let select = "COUNT(*) AS n, SUM(value) AS sum";
    let document = json!({"select": {"name": [name_of(sites.edge)]}, "settings": {
        "topics.pulses": {RETENTION: random.between(1 << 30, 1 << 31).to_string(), "partitions": "2", "tidemark.link.mirror": "false"},
        "topics.sums": {"tidemark.link.mirror": "false"},
        "routes.seconds": {"from": PULSES, "to": SUMS, "window": "2s", "grace": "1s", "select": select},
    }});
    let rolls_back = random.below(4) == 0;
    sites.await_link(CORE);
    sites.ask(CORE, async move |client| {
        let operator = Operator(client);
        let change = match operator.history("all").await.unwrap().last().filter(|_| rolls_back) {
            Some(last) if last.is_rollback => SettingsChange::Return(last.revision - 1),
            Some(_) => SettingsChange::RollBack,
            None => SettingsChange::Put(serde_json::from_value(document).unwrap()),
        };
        let request = SettingsRequest { name: "all".to_owned(), change, commits: true, ..SettingsRequest::default() };
        operator.change_settings(request).await.unwrap();
    });
}

/// Stores the document that keeps [`PRIVATE`] at the edge. The operator does that first on every new core.
pub fn keep_private(sites: &mut Sites) {
    let settings = json!({format!("topics.{PRIVATE}"): {"tidemark.link.mirror": "false"}});
    let document =
        serde_json::from_value(json!({"select": {"name": [name_of(sites.edge)]}, "settings": settings})).unwrap();
    let (name, change) = (PRIVATE.to_owned(), SettingsChange::Put(document));
    let request = SettingsRequest { name, change, commits: true, ..SettingsRequest::default() };
    sites.ask(CORE, async move |client| drop(Operator(client).change_settings(request).await.unwrap()));
}

pub fn check_private(sites: &mut Sites) {
    let copy = format!("{}.{PRIVATE}", name_of(sites.edge));
    let crossed = sites.ask(sites.edge - 1, async move |client| clients::read(&client, &copy).await);
    assert!(crossed.is_empty(), "records have crossed the link against a document: {crossed:?}");
}

/// Returns how the edge differs from what the core has for it.
pub fn difference(sites: &mut Sites) -> Option<String> {
    let (document, states) = sites.ask(CORE, async |client| {
        let operator = Operator(client);
        (operator.documents().await.unwrap().remove("all"), operator.describe(None).await.unwrap().sites)
    });
    let wanted = document.and_then(|stored| Some(stored.current?.settings["topics.pulses"][RETENTION].clone()));
    let (configs, routes) = sites.ask(sites.edge, async |client| {
        let admin = client.admin();
        (
            tidemark_operations::only(
                admin.describe_configs(&[ConfigResource::Topic(PULSES.to_owned())]).await.unwrap(),
            ),
            admin.describe_routes().await.unwrap().len(),
        )
    });
    let found = configs.into_iter().flatten().find(|entry| entry.name == RETENTION).and_then(|entry| entry.value);
    let is_applied = states.values().any(|site| site.state == SettingsState::Applied);
    let agrees = if wanted.is_some() { is_applied && found == wanted && routes == 1 } else { routes == 0 };
    (!agrees)
        .then(|| format!("the edge has {routes} routes and the retention {found:?} instead of {wanted:?}: {states:?}"))
}

/// Returns the timestamps and the values of a topic.
async fn read(client: Client, topic: &str) -> Vec<(i64, Value)> {
    let config = TopicReaderConfig { isolation: Isolation::ReadCommitted, ..TopicReaderConfig::default() };
    let (mut reader, mut all) = (TopicReader::open(client, topic, config).await.unwrap(), Vec::new());
    while let Some(event) = reader.next().await.unwrap() {
        if let Event::Record(_, record) = event {
            all.push((record.timestamp_ms, serde_json::from_slice(&record.value.unwrap()).unwrap()));
        }
    }
    all
}

/// Checks that each record is in its own window once, or is counted as late. Each is a bit of the sums.
pub fn check_windows(sites: &mut Sites, random: &Random) {
    let edge = sites.edge;
    for step in 0..random.between(5, 20) {
        let (numbers, own) = ([1, 2, 4].map(|bit| bit << (3 * step)), Random::seeded(random.u64()));
        sites.ask(edge, async move |client| clients::write(client, PULSES, &numbers, own).await);
        sites.world.pass(random.between(0, one_of(random, &[300, 1500, 4000])));
        if random.below(4) == 0 {
            sites.restart(edge, None, None);
        }
    }
    let mut expected = BTreeMap::<i64, u64>::new();
    let pulses = sites.ask(edge, async |client| read(client, PULSES).await);
    pulses.iter().for_each(|(ms, bit)| *expected.entry(ms - ms % 2000).or_default() |= bit.as_u64().unwrap());
    for _ in 0..30 {
        sites.world.pass(2000);
        let late = sites.ask(edge, async |client| client.admin().describe_routes().await.unwrap()[0].late_records);
        let (mut counted, mut seen) = (late as usize, BTreeSet::new());
        for (start, row) in sites.ask(edge, async |client| read(client, SUMS).await) {
            let bits = row["sum"].as_u64().unwrap();
            assert!(
                seen.insert(start) && bits & !expected[&start] == 0 && row["n"] == bits.count_ones(),
                "a window is wrong: {row}"
            );
            counted += bits.count_ones() as usize;
        }
        if counted == pulses.len() {
            return;
        }
    }
    panic!("the windows lack records that are not counted as late");
}
