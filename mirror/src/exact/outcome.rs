//! Handles the results of the requests that `mirror` has started. `fetching` handles those of fetches.

use tidemark_client::wire::health::Loss;
use tokio::time::Instant;

use super::{
    align::{Alignment, Start},
    discovery::Discovery,
    error::{CopyError, appended},
    gap::abort_transactions,
    mirror::{AppendResponse, Event, Key, Mirror},
    partition::{Batches, Generation, Partition, Progress, Stage},
    priority::Priority,
    refusal::{Refusal, Refused},
    supervision::RETRY_PAUSE,
    topic::Topic,
};
use crate::{
    history::History,
    pace::{POLL_PAUSE_MAX, poll_pause},
    store::Values,
};

impl Mirror {
    pub fn handle(&mut self, event: Event) {
        if !matches!(
            event,
            Event::Surveyed(_)
                | Event::Reported(_)
                | Event::Released(_)
                | Event::Fetched(_)
                | Event::KeptOpen
                | Event::RetentionRead(_)
        ) {
            self.survey_soon();
        }
        match event {
            Event::Discovered(result) => {
                self.on_discovered(result);
                self.summarise();
            }
            Event::FetchEnded { leader, partitions } => self.on_fetch_ended(leader, partitions),
            Event::Aligned { partitions, result } => {
                self.on_aligned(partitions, result);
                if self.aligning == 0 {
                    self.summarise();
                }
            }
            Event::RetentionRead(read) => self.on_retention_read(read),
            Event::Fetched(fetch) => self.on_fetched(fetch),
            Event::Prepared { key, generation, batches, had_open_transactions } => {
                self.lane(batches.progress.priority).window.cancel(batches.progress.bytes);
                match (self.current(&key, generation), had_open_transactions) {
                    (None, _) => {}
                    (Some(partition), Ok(had_open_transactions)) => {
                        (partition.is_unsaved, partition.stage) = (false, Stage::Ready);
                        partition.may_have_open_transactions |= had_open_transactions;
                        let leader = partition.target_leader;
                        self.send(leader, vec![(key, batches)]);
                    }
                    (Some(_), Err(error)) => self.fail(&key, &error),
                }
            }
            Event::GapClosed { key, generation, copied, aborted_from } => {
                // The markers may exist even if their response is lost or outdated.
                if let Some(Partition { history, .. }) = self.partitions.get_mut(&key) {
                    history.aborted_from = history.aborted_from.or(aborted_from);
                }
                match (self.current(&key, generation), copied) {
                    (None, _) => {}
                    (Some(partition), Ok(copied)) => partition.continue_after_gap(copied),
                    (Some(_), Err(error)) => self.fail(&key, &error),
                }
            }
            Event::Appended { priority, sent, latency, response } => {
                let bytes = sent.iter().map(|(.., progress)| progress.bytes).sum();
                self.lane(priority).window.remove(bytes, response.is_ok().then_some(latency));
                self.on_appended(sent, &response);
            }
            Event::KeptOpen => {}
            Event::Surveyed(survey) => {
                self.on_surveyed(survey);
                self.follow_priorities();
            }
            Event::SettingsSurveyed(survey) => {
                self.on_settings_surveyed(survey);
                self.follow_priorities();
            }
            Event::Reported(reporter) => self.on_reported(reporter),
            Event::Released((topic, result)) => self.holds.on_released(&topic, result),
            Event::Stopped { topic, result: Ok(()) } => {
                // The discovery declares the break, or counts the records that wait.
                self.refused.get_mut(&topic).map(Refused::wake);
                self.discovery_due = self.discovery_due.map(|_| Instant::now());
            }
            Event::Stopped { topic, result: Err(error) } => {
                self.discovery_due = self.discovery_due.map(|due| due.min(Instant::now() + RETRY_PAUSE));
                tracing::warn!(topic, %error, "the copy could not be marked as stopped; the mirror will retry");
            }
        }
    }

    /// Returns the partition unless it has failed or restarted since the request was sent.
    pub fn current(&mut self, key: &Key, generation: Generation) -> Option<&mut Partition> {
        self.partitions.get_mut(key).filter(|partition| partition.generation == generation)
    }

    fn on_discovered(&mut self, result: Result<Discovery, CopyError>) {
        let now = Instant::now();
        self.discovery_due = Some(now + if self.supervision.is_some() { RETRY_PAUSE } else { self.config.refresh });
        let previous_error = std::mem::replace(&mut self.discovery_error, result.as_ref().err().cloned());
        let found = match result {
            Ok(found) => found,
            Err(CopyError::Unreachable(error)) => {
                self.discovery_due = Some(now);
                return self.back_off(&error);
            }
            Err(_) if previous_error == self.discovery_error => return,
            Err(error) => return tracing::warn!(%error, "cannot look for new topics; the mirror keeps retrying"),
        };
        let pause = poll_pause(self.config.refresh, found.took, self.config.bandwidth.is_idle(), POLL_PAUSE_MAX);
        (self.discovery_due, self.source_round_trip) = (Some(now + pause), found.took);
        self.farewells.extend(found.farewells);
        self.first_discovery.get_or_insert(now);
        for name in found.removed {
            self.refused.remove(&name);
            self.takeovers.remove(&name);
            self.report_missing(&name);
            self.remove_topic(&name);
        }
        for (name, refused) in found.refused {
            if self.is_source_remote() {
                self.discovery_due = self.discovery_due.map(|due| due.min(refused.due));
            }
            self.remove_topic(&name);
            if self.refused.get(&name).is_none_or(|known| known.reason != refused.reason) {
                tracing::error!(topic = name, reason = %refused.reason, "the topic is not mirrored");
            }
            self.refused.insert(name, refused);
        }
        found.abandoned.into_iter().for_each(|name| *self.takeovers.entry(name).or_default() += 1);
        for name in &found.confirmed {
            self.end_backoff();
            self.unconfirmed.remove(name);
        }
        let stopped = std::mem::take(&mut self.stopped);
        if !stopped.is_empty() {
            self.discovery_due = self.discovery_due.map(|due| due.min(now + RETRY_PAUSE / 5));
        }
        for topic in found.topics.into_iter().filter(|topic| !stopped.contains(&topic.copy)) {
            self.end_backoff();
            self.add_topic(topic, &found.stored, now);
        }
    }

    /// Prepares the last report about a topic that is being copied and that the source no longer lists.
    fn report_missing(&mut self, name: &str) {
        let Some(topic) = self.topics.get(name) else { return };
        if self.config.selection.is_withheld(name) {
            tracing::info!(topic = name, "the topic no longer travels on the link; its copy is kept");
            self.farewells.insert(self.clusters.store.keys(topic.copy.id).exit(), topic.copy.epoch.into());
            return;
        }
        tracing::warn!(topic = name, "the topic is gone from the source; its copy is kept");
        let last = self.report_of(name, self.clusters.environment().now_ms());
        let may_lack_records = last.lag_records > 0 || self.partitions_of(name).any(|(_, one)| one.has_had_outage);
        if may_lack_records && !self.config.selection.is_discarded(name) {
            let (copy, records) = (&topic.copy, last.lag_records);
            let message = match records {
                0 => format!(
                    "the source of {} was deleted during an outage; any records that it got in that time are lost",
                    copy.name
                ),
                _ => format!("the source of {} was deleted, and at least {records} offsets were not copied", copy.name),
            };
            self.deleted_sources.insert(
                name.to_owned(),
                Loss::counted(format!("deleted/{}/{}", copy.id, copy.epoch), records, message),
            );
        }
        let report = self.clusters.report_of_missing_source(&last);
        let keys = self.clusters.store.keys(topic.copy.id);
        self.farewells.insert(keys.report(), report);
        self.farewells.insert(keys.starts(), serde_json::Value::Null);
        self.survey_due = self.survey_due.map(|_| Instant::now());
    }

    /// Starts to copy a topic, or its new partitions.
    fn add_topic(&mut self, topic: Topic, stored: &Values, now: Instant) {
        let name = topic.source.name.clone();
        if self.topics.get(&name).is_some_and(|known| !known.has_claim_of(&topic)) {
            self.remove_topic(&name);
        }
        self.refused.remove(&name);
        self.unconfirmed.remove(&name);
        self.topics.insert(name.clone(), topic);
        let (topic, priority) = (&self.topics[&name], self.priority_of(&name));
        let keys = self.clusters.store.keys(topic.copy.id);
        for index in 0..topic.source.partitions.len() as i32 {
            self.partitions.entry((name.clone(), index)).or_insert_with(|| {
                let history = stored.get(&keys.history(index)).and_then(History::from_json).unwrap_or_default();
                let mut partition = Partition::new(
                    history,
                    self.metrics.partition(&topic.copy.name, index),
                    self.clusters.environment().clone(),
                    now,
                );
                partition.priority = priority;
                // A break that was declared by mistake repeats no record, so it needs less patience than a stop.
                if self.clusters.continues(&topic.copy.name) {
                    partition.behind_max /= 2;
                }
                partition
            });
        }
    }

    fn remove_topic(&mut self, name: &str) {
        if let Some(topic) = self.topics.remove(name) {
            self.metrics.remove_topic(&topic.copy.name);
            self.clusters.work.iter().for_each(|work| work.forget(&topic.copy.name));
            self.partitions.retain(|(topic, _), _| topic != name);
        }
        self.holds.remove(name);
        self.unconfirmed.remove(name);
    }

    fn on_aligned(&mut self, partitions: Vec<(Key, Generation)>, result: Result<Alignment, CopyError>) {
        self.aligning -= 1;
        let starts = result.unwrap_or_else(|error| vec![Err(error); partitions.len()]);
        for ((key, generation), start) in partitions.into_iter().zip(starts) {
            match (self.current(&key, generation), start) {
                (None, _) => {}
                (Some(_), Ok(start)) => self.start_partition(key, &start),
                (Some(_), Err(error)) => self.fail(&key, &error),
            }
        }
    }

    /// Continues at the aligned offset. A gap is stored and its transactions are aborted before anything is copied.
    fn start_partition(&mut self, key: Key, start: &Start) {
        self.end_backoff();
        let (Some(topic), Some(partition)) = (self.topics.get(&key.0), self.partitions.get_mut(&key)) else { return };
        let Some((gap, is_new)) = partition.start(start) else { return };
        partition.stage = Stage::Busy;
        if is_new && gap.to > start.not_owed_end {
            let (topic, partition, from, to) = (&key.0, key.1, gap.from, gap.to);
            tracing::error!(topic, partition, from, to, "offsets are missing in the copy: the source has deleted them");
        }
        let (generation, mut history) = (partition.generation, partition.history.clone());
        let (clusters, copy) = (self.clusters.clone(), topic.copy.clone());
        self.start(async move {
            let closed = async {
                let open = clusters.links.oldest_open_transaction(&copy, key.1).await?;
                history.aborted_from = history.aborted_from.or(open.filter(|first| *first < gap.from));
                clusters.store.write(clusters.store.keys(copy.id).history(key.1), history.to_json()).await?;
                abort_transactions(&clusters.links, &copy, key.1, gap).await
            };
            let copied = closed.await;
            Event::GapClosed { key, generation, copied, aborted_from: history.aborted_from }
        });
    }

    /// Sends batches of one priority to the target broker that leads their partitions.
    pub fn send(&mut self, leader: i32, batches: Vec<(Key, Batches)>) {
        let priority = batches.first().map(|(_, first)| first.progress.priority).unwrap_or_default();
        let (mut request, mut sent) = (Vec::with_capacity(batches.len()), Vec::with_capacity(batches.len()));
        for (key, Batches { expected_end, records, progress, .. }) in batches {
            let (Some(topic), Some(partition)) = (self.topics.get(&key.0), self.partitions.get(&key)) else { continue };
            request.push(topic.copy.request(key.1, expected_end, records));
            sent.push((key, partition.generation, progress));
        }
        let Some(Ok(response)) = self.clusters.links.get(leader, priority).map(|link| link.append(request)) else {
            // The alignment opens the connection again.
            return sent.iter().for_each(|(key, ..)| self.fail(key, &CopyError::Stale));
        };
        let (bytes, started) = (sent.iter().map(|(.., progress)| progress.bytes).sum(), Instant::now());
        self.lane(priority).window.add(bytes);
        if priority == Priority::High {
            self.lane(priority).bandwidth.consume(bytes);
        }
        self.config.bandwidth.consume(bytes);
        self.start(async move {
            let response = response.await;
            Event::Appended { priority, sent, latency: started.elapsed(), response }
        });
    }

    fn on_appended(&mut self, sent: Vec<(Key, Generation, Progress)>, response: &AppendResponse) {
        for (index, (key, generation, progress)) in sent.into_iter().enumerate() {
            let Some(topic) = self.topics.get(&key.0) else { continue };
            let result = match response {
                Ok(results) => results.get(index).map_or(Err(CopyError::Stale), |one| appended(one, &topic.copy.name)),
                Err(error) => Err(error.clone().into()),
            };
            match (self.current(&key, generation), result) {
                (None, _) => {}
                (Some(partition), Ok(_)) => {
                    partition.acknowledge(progress);
                    self.count_towards_release(&key.0, progress.bytes);
                    self.end_backoff();
                }
                (Some(_), Err(error)) => self.fail(&key, &error),
            }
        }
    }

    /// Schedules a retry of a partition, or stops its topic.
    pub fn fail(&mut self, key: &Key, error: &CopyError) {
        let message = Some(error.to_string());
        let is_logged = self.partitions_of(&key.0).any(|(_, partition)| partition.error == message);
        let Some(partition) = self.partitions.get_mut(key) else { return };
        if let Err(reason) = partition.fail(error) {
            return self.stop(&key.0, reason);
        }
        match error {
            CopyError::Unreachable(error) => self.back_off(error),
            CopyError::Unclaimed => {
                self.unconfirmed.insert(key.0.clone());
                self.discovery_due = self.discovery_due.map(|_| Instant::now());
            }
            _ if !is_logged && partition.error == message => {
                tracing::warn!(topic = key.0, partition = key.1, %error, "copying failed; the mirror keeps retrying");
            }
            _ => {}
        }
    }

    /// Stops a topic until a break is declared, or an operator runs `mirror resume`.
    fn stop(&mut self, name: &str, reason: String) {
        let Some(topic) = self.topics.get(name).cloned() else { return };
        let refusal = Refusal::Stopped(reason.clone(), topic.copy.name.clone());
        if !self.clusters.continues(&topic.copy.name) {
            tracing::error!(topic = name, reason = %refusal, "mirroring has stopped");
        }
        self.remove_topic(name);
        self.reset_hold(&topic);
        self.refused.insert(name.to_owned(), Refused::new(refusal, topic.source.id));
        self.stopped.push(topic.copy.clone());
        let admin = self.clusters.target.admin();
        self.start(async move {
            let result = admin.stop_mirror(&topic.copy.name, topic.copy.epoch, &reason).await.map(drop);
            Event::Stopped { topic: topic.source.name.clone(), result }
        });
    }
}
