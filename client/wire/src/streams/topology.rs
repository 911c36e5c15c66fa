//! The topics that a Kafka Streams application reads and needs.

use crate::own_message::fields;

fields! {
    /// The parts of an application.
    Topology {
        /// The version of the application.
        epoch: i32,
        /// The parts, which repartition topics connect.
        subtopologies: Vec<Subtopology>,
    }

    /// A part of an application. It has one task for each partition of its input.
    Subtopology {
        /// The id.
        id: String,
        /// The user's topics that it reads.
        source_topics: Vec<String>,
        /// The regular expressions for further topics.
        source_regexes: Vec<String>,
        /// The topics in which its tasks keep their state.
        changelogs: Vec<InternalTopic>,
        /// The repartition topics that it writes.
        repartition_sinks: Vec<String>,
        /// The repartition topics that it reads.
        repartition_sources: Vec<InternalTopic>,
        /// The inputs that it joins.
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// Topics that must have the same number of partitions, as indexes into the lists of their subtopology.
    CopartitionGroup {
        /// The source topics.
        source_topics: Vec<i16>,
        /// The regular expressions.
        source_regexes: Vec<i16>,
        /// The repartition topics.
        repartition_sources: Vec<i16>,
    }

    /// A topic that the broker creates for the application.
    InternalTopic {
        /// The name.
        name: String,
        /// The number of partitions, or 0 if it follows from the topology.
        partitions: i32,
        /// The replication factor, or 0 for the broker's default.
        replication_factor: i16,
        /// The settings.
        configs: Vec<KeyValue>,
    }

    /// A setting of a topic, or a tag of a client.
    #[derive(Hash)]
    KeyValue {
        /// The name.
        key: String,
        /// The value.
        value: String,
    }
}

impl Subtopology {
    /// Returns the topics that the tasks read.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        self.source_topics.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name)).map(String::as_str)
    }
}

impl Topology {
    /// Returns each mention of a topic.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.subtopologies.iter().flat_map(|part| {
            let written = part.changelogs.iter().map(|topic| &topic.name).chain(&part.repartition_sinks);
            part.inputs().chain(written.map(String::as_str))
        })
    }
}
