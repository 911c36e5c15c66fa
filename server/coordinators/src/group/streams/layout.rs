//! Derives the tasks and the internal topics of a topology from the topics that exist.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_wire::{
    own_topics::is_coordinated,
    streams::{CopartitionGroup, InternalTopic, Status, Subtopology, Topology},
};

use crate::metadata::check_topic_name;

/// These limits bound the work that a group causes while it holds its shard, and let an assignment fit into one batch.
const SUBTOPOLOGIES_MAX: usize = 1000;
const TOPICS_MAX: usize = 10_000;
const TASKS_MAX: i64 = 10_000;
/// A status names no more topics than this.
const NAMES_MAX: usize = 10;

/// What follows from a topology.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The number of tasks of each subtopology. It is empty while there is a problem.
    pub tasks: Vec<i32>,
    /// The number of partitions that each topic has or needs.
    pub partitions: BTreeMap<String, i32>,
    /// The internal topics to create.
    pub missing: Vec<InternalTopic>,
    /// Why no task can run.
    pub problem: Option<Status>,
}

/// Checks what is wrong with a topology whatever topics exist.
pub(super) fn check(topology: &Topology) -> Result<(), String> {
    let parts = &topology.subtopologies;
    if parts.len() > SUBTOPOLOGIES_MAX || topology.topics().count() > TOPICS_MAX {
        return Err(format!(
            "A topology may have {SUBTOPOLOGIES_MAX} subtopologies and {TOPICS_MAX} topics. Split the application."
        ));
    }
    if let Some(name) = topology.topics().find(|name| is_coordinated(name) || check_topic_name(name).is_err()) {
        return Err(format!("A topology cannot use a topic with the name '{name:.300}'."));
    }
    let mut layout = Layout::default();
    layout.partitions.extend(parts.iter().flat_map(|part| &part.source_topics).map(|name| (name.clone(), 1)));
    layout.size_repartition_topics(parts);
    let mut ids = BTreeSet::new();
    for part in parts {
        let problem = if !ids.insert(&part.id) {
            "appears twice"
        } else if part.inputs().next().is_none() {
            "reads no topic"
        } else if part.inputs().any(|name| !layout.partitions.contains_key(name)) {
            "reads a repartition topic that no source topic feeds"
        } else if part.changelogs.iter().any(|topic| topic.partitions != 0) {
            "sets the partitions of a changelog, which must follow from its input"
        } else if part.copartition_groups.iter().flat_map(|group| joined(part, group)).any(|topic| topic.is_none()) {
            "joins a topic that it does not read"
        } else {
            continue;
        };
        return Err(format!("Subtopology {:.300} {problem}.", part.id));
    }
    Ok(())
}

/// Returns the topics of a join, and whether the broker may choose the partitions of each.
fn joined<'a>(part: &'a Subtopology, group: &'a CopartitionGroup) -> impl Iterator<Item = Option<(&'a str, bool)>> {
    let source = |index: &i16| Some((part.source_topics.get(usize::try_from(*index).ok()?)?.as_str(), false));
    let repartition = |index: &i16| {
        let topic = part.repartition_sources.get(usize::try_from(*index).ok()?)?;
        Some((topic.name.as_str(), topic.partitions <= 0))
    };
    group.source_topics.iter().map(source).chain(group.repartition_sources.iter().map(repartition))
}

impl Layout {
    /// `existing` returns the number of partitions of a topic.
    pub fn of(topology: &Topology, existing: impl Fn(&str) -> Option<i32>) -> Self {
        let mut layout = Self::default();
        layout.problem = layout.fill(&topology.subtopologies, existing).err();
        layout
    }

    fn fill(&mut self, parts: &[Subtopology], existing: impl Fn(&str) -> Option<i32>) -> Result<(), Status> {
        let sources: BTreeSet<&String> = parts.iter().flat_map(|part| &part.source_topics).collect();
        let absent = sources.iter().copied().filter(|name| existing(name).is_none());
        require_none(Status::MISSING_SOURCE_TOPICS, "source", absent)?;
        self.partitions.extend(sources.iter().filter_map(|name| Some(((*name).clone(), existing(name)?))));
        self.size_repartition_topics(parts);
        for part in parts {
            part.copartition_groups.iter().try_for_each(|group| self.align(part, group))?;
        }
        let tasks: Vec<i32> = parts.iter().map(|part| self.widest_input(part).unwrap_or(0)).collect();
        if tasks.iter().copied().map(i64::from).sum::<i64>() > TASKS_MAX {
            return Err(wrong_partitions(format!("The application would have more than {TASKS_MAX} tasks.")));
        }
        let mut internal = BTreeMap::new();
        for (part, count) in parts.iter().zip(&tasks) {
            // An optimised topology uses the source topic of a table as its changelog.
            for topic in part.changelogs.iter().filter(|topic| !sources.contains(&topic.name)) {
                let needed = self.partitions.entry(topic.name.clone()).or_default();
                *needed = (*needed).max(*count);
            }
            internal.extend(part.changelogs.iter().chain(&part.repartition_sources).map(|topic| (&topic.name, topic)));
        }
        let mut missing = Vec::new();
        for topic in internal.into_values().map(|topic| self.sized(topic)) {
            match existing(&topic.name) {
                None => missing.push(topic),
                Some(count) if count == topic.partitions => {}
                Some(count) => {
                    return Err(wrong_partitions(format!(
                        "The internal topic {} has {count} partitions, but needs {}. Stop the application, and reset it with \
                         kafka-streams-application-reset.",
                        topic.name, topic.partitions
                    )));
                }
            }
        }
        self.missing = missing;
        require_none(Status::MISSING_INTERNAL_TOPICS, "internal", self.missing.iter().map(|topic| &topic.name))?;
        self.tasks = tasks;
        Ok(())
    }

    /// Returns an internal topic with its number of partitions, if that is decided.
    pub fn sized(&self, topic: &InternalTopic) -> InternalTopic {
        InternalTopic { partitions: *self.partitions.get(&topic.name).unwrap_or(&topic.partitions), ..topic.clone() }
    }

    fn widest_input(&self, part: &Subtopology) -> Option<i32> {
        part.inputs().filter_map(|name| self.partitions.get(name)).copied().max()
    }

    /// A repartition topic gets as many partitions as the widest input of its writer, unless the application has chosen.
    fn size_repartition_topics(&mut self, parts: &[Subtopology]) {
        let chosen = parts.iter().flat_map(|part| &part.repartition_sources).filter(|topic| topic.partitions > 0);
        self.partitions.extend(chosen.map(|topic| (topic.name.clone(), topic.partitions)));
        let mut open: Vec<&Subtopology> = parts.iter().collect();
        loop {
            let before = open.len();
            open.retain(|part| {
                let Some(count) = self.widest_input(part) else { return true };
                for name in &part.repartition_sinks {
                    self.partitions.entry(name.clone()).or_insert(count);
                }
                false
            });
            if open.len() == before {
                return;
            }
        }
    }

    /// Gives the topics of a join the same number of partitions.
    fn align(&mut self, part: &Subtopology, group: &CopartitionGroup) -> Result<(), Status> {
        let counted = joined(part, group)
            .flatten()
            .filter_map(|(name, is_free)| Some((name, *self.partitions.get(name)?, is_free)));
        let (free, fixed): (Vec<_>, Vec<_>) = counted.partition(|(.., is_free)| *is_free);
        let widest = free.iter().max_by_key(|(_, count, _)| *count);
        let Some((first, count, _)) = fixed.first().or(widest) else { return Ok(()) };
        if let Some((other, other_count, _)) = fixed.iter().find(|topic| topic.1 != *count) {
            return Err(wrong_partitions(format!(
                "The application joins {first} with {other}, but they have {count} and {other_count} partitions. Repartition one of them."
            )));
        }
        self.partitions.extend(free.iter().map(|(name, ..)| ((*name).to_owned(), *count)));
        Ok(())
    }
}

fn wrong_partitions(detail: String) -> Status {
    Status { code: Status::INCORRECTLY_PARTITIONED_TOPICS, detail }
}

fn require_none<'a>(code: i8, kind: &str, mut missing: impl Iterator<Item = &'a String>) -> Result<(), Status> {
    let names: Vec<&str> = missing.by_ref().take(NAMES_MAX).map(String::as_str).collect();
    if names.is_empty() {
        return Ok(());
    }
    let more = if missing.next().is_some() { " and more" } else { "" };
    Err(Status { code, detail: format!("These {kind} topics do not exist yet: {}{more}.", names.join(", ")) })
}
