//! The metrics with the names of topics and groups. They are made anew for each page, so that the series of a deleted
//! topic or group end with it.

use std::{collections::BTreeMap, sync::Weak};

use tidemark_client::{admin::OffsetSpec, wire::broker::kind};
use tidemark_server::metrics::Registry;
use tokio::time::timeout;

use super::probe::{ANSWER_WITHIN, Probe};

pub(super) async fn page(probe: &Probe) -> String {
    let registry = Registry::new();
    add_topics(probe, &registry);
    add_health(probe, &registry);
    probe.tables.get().and_then(Weak::upgrade).into_iter().for_each(|tables| tables.add_metrics(&registry));
    let mut lags = lags(probe).await;
    lags.sort_by_key(|(_, lag)| -lag);
    let (named, others) = lags.split_at(probe.names_max.min(lags.len()));
    let rest = (Default::default(), others.iter().map(|(_, lag)| lag).sum());
    for ([group, topic], lag) in named.iter().chain([&rest]) {
        let labels = [("group", group.as_str()), ("topic", topic)];
        registry
            .gauge(
                "tidemark_group_lag_records",
                "offsets after the committed ones; the series without names has the rest",
                &labels,
            )
            .set(*lag);
    }
    registry.render()
}

fn add_health(Probe { state, .. }: &Probe, registry: &Registry) {
    // A dashboard can then tell a healthy broker from one that lacks the metric.
    let always = [kind::MIRROR, kind::EDGE, kind::QUEUE, kind::DEAD_RECORDS, kind::ROUTE, kind::TABLE, kind::DEVICES];
    let (losses, mut counts) = (state.open_losses(), BTreeMap::from(always.map(|kind| (kind.to_owned(), 0))));
    state.problems().into_iter().for_each(|problem| *counts.entry(problem.kind).or_default() += 1);
    counts.insert(kind::LOSS.to_owned(), losses.len() as i64);
    for (kind, count) in counts {
        registry
            .gauge("tidemark_problems", "the problems that this broker reports to `cluster status`", &[("kind", &kind)])
            .set(count);
    }
    registry.gauge("tidemark_losses", "the losses that nobody has acknowledged", &[]).set(losses.len() as i64);
    let records = losses.iter().map(|loss| loss.records).fold(0, i64::saturating_add);
    registry.gauge("tidemark_lost_records", "offsets in the losses that nobody has acknowledged", &[]).set(records);
}

fn add_topics(Probe { state, names_max, .. }: &Probe, registry: &Registry) {
    let (image, mut totals) = (state.image(), Vec::new());
    for topic in image.topics().filter(|_| *names_max > 0) {
        let replicas = (0..topic.partitions.len() as i32).filter_map(|index| state.replica(topic.id, index));
        let sums =
            replicas.map(|one| (one.size_bytes(), one.intake()[1])).reduce(|sum, one| (sum.0 + one.0, sum.1 + one.1));
        totals.extend(sums.map(|sums| (topic.name.as_str(), sums)));
    }
    totals.sort_by_key(|(_, (size, _))| u64::MAX - size);
    for (name, (size, taken)) in totals.into_iter().take(*names_max) {
        let labels = [("topic", name)];
        registry
            .gauge("tidemark_topic_log_bytes", "size of the topic's replicas on this broker", &labels)
            .set(size as i64);
        registry
            .counter("tidemark_topic_bytes_in_total", "bytes that the topic has taken in on this broker", &labels)
            .add(taken);
    }
}

/// Returns the lag of each group in each topic. A pair with a partition whose end is unknown is left out.
async fn lags(probe: &Probe) -> Vec<([String; 2], i64)> {
    let (state, image, mut committed) = (&probe.state, probe.state.image(), Vec::new());
    state.visit_offsets(&mut |names, offsets| committed.push((names.map(str::to_owned), offsets)));
    let (mut ends, mut elsewhere) = (BTreeMap::new(), Vec::new());
    for ([_, name], offsets) in &committed {
        for &(index, _) in offsets {
            ends.entry((name.clone(), index)).or_insert_with(|| {
                let (id, info) = image.topic(name).and_then(|topic| Some((topic.id, topic.partition(index)?)))?;
                let own = state.replica(id, index).filter(|_| info.isr.contains(&state.id()));
                elsewhere.extend(
                    image.leader_of(info).filter(|_| own.is_none()).map(|_| (name.as_str(), index, OffsetSpec::Latest)),
                );
                own.map(|replica| replica.high_watermark())
            });
        }
    }
    if !elsewhere.is_empty()
        && let Some(admin) = probe.admin().await
    {
        for (name, index, listed) in timeout(ANSWER_WITHIN, admin.list_offsets(&elsewhere)).await.unwrap_or_default() {
            ends.insert((name, index), listed.ok().and_then(|listed| listed.offset));
        }
    }
    let lag =
        |topic: &String, (index, offset): &(i32, i64)| Some(((*ends.get(&(topic.clone(), *index))?)? - offset).max(0));
    committed
        .into_iter()
        .filter_map(|(names, offsets)| {
            offsets.iter().map(|one| lag(&names[1], one)).sum::<Option<i64>>().map(|sum| (names, sum))
        })
        .collect()
}
