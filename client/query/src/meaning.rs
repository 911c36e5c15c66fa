//! Joins a query with what its topics say about their records: the format of the payloads, and where their time is.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use tidemark_client::{
    Bound, Client, ClientError, TopicReaderConfig,
    wire::{
        payload::{ClockId, NO_FORMAT, PayloadSettings},
        wanted_records::WantedRecords,
    },
};

use crate::{
    Clauses, Query, QueryError,
    language::{ALL_TIMES, Field, common_times},
    payload::Payload,
};

/// What applies to one topic, after the query has overridden its settings.
pub(crate) struct Meaning {
    pub payload: Option<Payload>,
    pub expects_json: bool,
    pub has_format_of_topic: bool,
    /// The expression for the time.
    pub time: Option<(String, ClockId)>,
}

impl Meaning {
    pub fn of(clauses: &Clauses, topic: &PayloadSettings) -> Result<Self, QueryError> {
        let own = |name| clauses.get(name).unwrap_or_default().trim();
        let mut settings = topic.clone();
        match own("payload").to_ascii_lowercase() {
            format if format == NO_FORMAT => settings = PayloadSettings::default(),
            format if format.is_empty() || format == "auto" || format == topic.format => {}
            format => settings = PayloadSettings { format, time: settings.time, ..PayloadSettings::default() },
        }
        if let Some(proto) = clauses.get("proto") {
            settings.format = own("payload").to_ascii_lowercase();
            proto.clone_into(&mut settings.proto);
            settings.proto_message.clear();
        }
        if let Some(message) = clauses.get("proto-message") {
            message.clone_into(&mut settings.proto_message);
        }
        let payload = Payload::parse(&settings).map_err(|(clause, cause)| clauses.mistake(clause, cause))?;
        let has_format_of_topic = settings.format == topic.format;
        let time = match settings.time.as_str() {
            _ if clauses.prefers_timestamp() || settings.time.eq_ignore_ascii_case("timestamp") => None,
            "" => payload.as_ref().and_then(Payload::own_time).filter(|_| has_format_of_topic),
            text => Some(text),
        };
        let time = time.map(|text| (text.to_owned(), settings.clock()));
        Ok(Self { payload, expects_json: settings.format == "json", has_format_of_topic, time })
    }
}

/// Returns the times between the bounds of a range, if either of them is a time.
#[doc(hidden)]
pub fn times_between(config: &TopicReaderConfig) -> Option<Range<i64>> {
    let [from, to] =
        [&config.from, &config.to].map(|end| if let Bound::Timestamp(ms) = end { Some(*ms) } else { None });
    from.or(to).map(|_| from.unwrap_or(i64::MIN)..to.unwrap_or(i64::MAX))
}

#[doc(hidden)]
impl Query {
    /// Returns the query with the settings of these topics.
    pub async fn for_topics(self: &Arc<Self>, client: &Client, topics: &[String]) -> Result<Arc<Self>, ClientError> {
        let settings = client.admin().describe_payloads(topics).await?;
        self.for_settings(topics.iter().zip(&settings))
    }

    pub fn for_settings<'a>(
        self: &Arc<Self>,
        topics: impl Iterator<Item = (&'a String, &'a PayloadSettings)>,
    ) -> Result<Arc<Self>, ClientError> {
        let mut parsed = BTreeMap::new();
        let mut others = BTreeMap::new();
        for (topic, settings) in topics {
            if !parsed.contains_key(settings) {
                let unfit = |error: QueryError| {
                    ClientError::Invalid(format!(
                        "the query does not fit the settings of topic {topic}: {}",
                        error.summary()
                    ))
                };
                parsed.insert(settings, Arc::new(Self::with_settings(self.clauses.clone(), settings).map_err(unfit)?));
            }
            others.insert(topic.clone(), parsed[settings].clone());
        }
        Ok(match parsed.pop_first() {
            None => self.clone(),
            Some((_, only)) if parsed.is_empty() => only,
            Some(_) => Arc::new(Self { others, ..Self::clone(self) }),
        })
    }

    /// Returns the query that evaluates the records of a topic.
    #[inline]
    pub fn of_topic(&self, topic: &str) -> &Self {
        self.others.get(topic).map_or(self, Arc::as_ref)
    }

    /// Returns the queries of all topics.
    pub(crate) fn each(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(self.others.values().map(Arc::as_ref))
    }

    /// Returns the expression with which a topic names the time of its records.
    pub fn payload_time(&self) -> Option<&str> {
        self.each().find_map(|own| Some(own.clock.as_ref()?.text.as_str()))
    }

    /// Whether a summary has `INCREASE`.
    pub fn has_counters(&self) -> bool {
        self.summary.as_ref().is_some_and(|plan| plan.has_counters())
    }

    /// Returns how far before a range the reading is looked for from which a counter's increase counts.
    pub fn counter_reach_ms(&self) -> i64 {
        const REACH_MS: i64 = 35 * 86_400_000;
        REACH_MS.max(2 * self.window().unwrap_or_default().as_millis() as i64)
    }

    /// Returns where a follower must begin to read so that it has those readings.
    pub fn with_lead_in(&self, from: &Bound) -> Bound {
        match from {
            Bound::Timestamp(ms) if self.has_counters() && !self.has_own_window_time() => {
                Bound::Timestamp(ms.saturating_sub(self.counter_reach_ms()).max(0).min(*ms))
            }
            other => other.clone(),
        }
    }

    /// Whether a follower itself skips and counts the readings before its start, so that no filter may drop them.
    pub fn handles_earlier_readings(&self) -> bool {
        (self.corrects() || self.has_counters()) && !self.has_own_window_time()
    }

    /// Whether a summary chooses its windows by another time than its ranges have.
    pub fn has_own_window_time(&self) -> bool {
        self.summary.as_ref().is_some_and(|plan| plan.time.is_some())
    }

    /// Whether late records lead to new rows.
    pub fn corrects(&self) -> bool {
        self.summary.as_ref().is_some_and(|plan| plan.corrects)
    }

    /// Returns the end of a summary's window.
    pub fn end_of_window(&self, ms: i64) -> Option<i64> {
        Some(self.summary.as_ref()?.calendar.as_ref()?.end_of(ms))
    }

    /// Whether a record can have several values, each of which gives a row.
    pub fn splits_records(&self) -> bool {
        self.each().any(|own| matches!(own.payload, Some(Payload::Influx)) || own.splits_moments())
    }

    /// Whether `METRIC` looks into messages whose readings have their own times. `--payload` alone does not split them.
    pub(crate) fn splits_moments(&self) -> bool {
        self.names.has_metric
            && self.has_format_of_topic
            && matches!(self.payload, Some(Payload::SenMl | Payload::Sparkplug))
    }

    /// Returns a sentence if only some of the topics name a time.
    pub(crate) fn note_of_mixed_times(&self) -> Option<String> {
        let mut without = self.others.iter().filter(|(_, own)| own.clock.is_none()).map(|(topic, _)| topic);
        let first = without.next().filter(|_| self.payload_time().is_some())?;
        let further = match without.count() {
            0 => "names no device's time, so its".to_owned(),
            count => format!("and {count} more name no device's time, so their"),
        };
        Some(format!(
            "unlike the others, topic {first} {further} timestamps count; set tidemark.payload.time there too"
        ))
    }

    pub fn clock_id(&self) -> ClockId {
        self.clock.as_ref().map_or(ClockId::TIMESTAMP, |clock| clock.id)
    }

    /// Returns what lets a broker skip the records of one topic that lie outside a range, or that the condition rules out.
    pub fn wanted_records(&self, range: Option<Range<i64>>) -> Option<WantedRecords> {
        let names: &[_] = if self.clock.is_some() { &[Field::Time] } else { &[Field::Time, Field::Timestamp] };
        let possible = self.condition.as_ref().map_or(ALL_TIMES, |condition| condition.possible_times(names));
        let has_range = range.is_some();
        let times = common_times(possible, range.unwrap_or(ALL_TIMES));
        (has_range || times != ALL_TIMES).then(|| self.wanted_times(times))
    }

    /// Like [`Self::wanted_records`], whatever the condition is.
    pub fn wanted_times(&self, times: Range<i64>) -> WantedRecords {
        WantedRecords { clock: self.clock_id(), times: Some(times), latest_among: None }
    }

    /// Whether a topic names the time of its payloads.
    pub fn has_clock(&self, topic: &str) -> bool {
        self.of_topic(topic).clock.is_some()
    }
}
