//! What the declaration of one broker setting holds.

use crate::metadata::topic_config::{ConfigKind, Constraint, TOPIC_KEYS, check_value};

/// What Tidemark does with a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Tidemark applies the setting.
    Applied,
    /// Tidemark ignores the setting, and nobody can rely on it unnoticed.
    Harmless,
    /// Tidemark does not apply the setting, and ignoring it would weaken security or misplace data.
    Unsafe {
        /// The values that describe what Tidemark does anyway. A Java class of Kafka is given by its simple name.
        /// `None` means that the other settings decide.
        unless: Option<&'static [&'static str]>,
        /// The consequence and the next step.
        advice: &'static str,
    },
}

/// A broker setting.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BrokerSetting {
    /// The key.
    pub name: &'static str,
    /// The type. The value of a [`ConfigKind::Password`] is never shown or logged.
    pub kind: ConfigKind,
    /// The default, unless there is none or the broker computes it.
    pub default: Option<&'static str>,
    /// The valid values.
    pub valid: Constraint,
    /// What Tidemark does with the setting.
    pub effect: Effect,
    /// Whether a request may change the setting while the broker runs.
    pub is_dynamic: bool,
    /// Whether the key may have the prefix `listener.name.NAME.`.
    pub is_per_listener: bool,
    /// Whether DescribeConfigs lists the setting even if nobody has set it, as Kafka does for most.
    pub is_listed: bool,
    /// Whether release 0.1.1 lacks the setting.
    pub is_added_later: bool,
    /// The topic setting that inherits the value.
    pub topic_key: Option<&'static str>,
    /// The flag of `tidemark server` that sets it.
    pub flag: Option<&'static str>,
    /// The default in words, for the manual.
    pub(super) shown: Option<&'static str>,
    doc: &'static str,
}

/// Declares a setting that Tidemark applies at the start.
pub(super) const fn setting(
    name: &'static str,
    kind: ConfigKind,
    default: Option<&'static str>,
    doc: &'static str,
) -> BrokerSetting {
    BrokerSetting {
        name,
        kind,
        default,
        valid: Constraint::Any,
        effect: Effect::Applied,
        is_dynamic: false,
        is_per_listener: false,
        is_listed: true,
        is_added_later: false,
        topic_key: None,
        flag: None,
        shown: None,
        doc,
    }
}

/// Declares the broker setting from which a topic setting inherits its value.
#[allow(clippy::panic, reason = "the compiler evaluates this function")]
pub(super) const fn for_topics(topic_key: &'static str) -> BrokerSetting {
    let mut place = 0;
    while !TOPIC_KEYS[place].name.as_bytes().eq_ignore_ascii_case(topic_key.as_bytes()) {
        place += 1;
    }
    let key = &TOPIC_KEYS[place];
    let Some(name) = key.broker_key else { panic!("the topic setting has no broker setting") };
    BrokerSetting { topic_key: Some(topic_key), ..setting(name, key.kind, Some(key.default), key.doc) }
        .valid(key.valid)
        .dynamic()
}

impl BrokerSetting {
    pub(super) const fn valid(self, valid: Constraint) -> Self {
        Self { valid, ..self }
    }

    pub(super) const fn dynamic(self) -> Self {
        Self { is_dynamic: true, ..self }
    }

    pub(super) const fn per_listener(self) -> Self {
        Self { is_per_listener: true, ..self }
    }

    pub(super) const fn added_later(self) -> Self {
        Self { is_added_later: true, ..self }
    }

    pub(super) const fn unlisted(self) -> Self {
        Self { is_listed: false, ..self }
    }

    pub(super) const fn flag(self, flag: &'static str) -> Self {
        Self { flag: Some(flag), ..self }
    }

    pub(super) const fn shown(self, default: &'static str) -> Self {
        Self { shown: Some(default), ..self }
    }

    /// Kafka shows no default for a setting that has a twin in a coarser unit.
    pub(super) const fn without_default(self) -> Self {
        Self { default: None, ..self }
    }

    pub(super) const fn unsafe_unless(self, values: &'static [&'static str], advice: &'static str) -> Self {
        Self { effect: Effect::Unsafe { unless: Some(values), advice }, ..self }
    }

    pub(super) const fn unsafe_depending(self, advice: &'static str) -> Self {
        Self { effect: Effect::Unsafe { unless: None, advice }, ..self }
    }

    /// Checks a value against the type and the valid values.
    ///
    /// # Errors
    /// As [`check_value`].
    pub fn check(&self, value: &str) -> Result<(), String> {
        check_value(self.name, self.kind, self.valid, value)
    }

    /// Returns the advice if this value is unsafe to ignore whatever the other settings are.
    pub fn unsafe_with(&self, value: &str) -> Option<&'static str> {
        let Effect::Unsafe { unless: Some(values), advice } = self.effect else { return None };
        let value = value.trim();
        let simple = value.strip_prefix("org.apache.kafka.").and_then(|class| class.rsplit('.').next());
        let name = if self.kind == ConfigKind::Class { simple } else { Some(value) };
        let is_safe =
            value.is_empty() || name.is_some_and(|name| values.iter().any(|safe| safe.eq_ignore_ascii_case(name)));
        (!is_safe).then_some(advice)
    }

    /// Returns what the setting means in Kafka and, if Tidemark applies it, here.
    pub fn meaning(&self) -> String {
        match self.topic_key {
            Some(key) => format!("Default of {key} for topics: {}.", self.doc),
            None => self.doc.to_owned(),
        }
    }

    /// Returns the meaning, with a note if Tidemark does not apply the setting.
    pub fn description(&self) -> String {
        match self.effect {
            Effect::Applied => self.meaning(),
            // The description of the topic setting has the note already.
            Effect::Harmless if self.topic_key.is_some() => self.meaning(),
            Effect::Harmless => format!("{} It changes nothing: {}.", self.meaning(), self.why_harmless()),
            Effect::Unsafe { advice, .. } => format!("{} Tidemark does not apply it. {advice}", self.meaning()),
        }
    }

    /// Returns why a harmless setting has no effect.
    pub fn why_harmless(&self) -> &'static str {
        const WHY: &[(&str, &str)] = &[
            ("delegation.", "there are no delegation tokens"),
            ("group.share.", "share groups have one assignor, which assigns at once"),
            ("share.", "the state of share groups is in __consumer_offsets"),
            ("group.streams.", "streams groups have the assignor `sticky` and no plugins"),
            ("log.remote.", "a slice is uploaded when it is full or old"),
            ("sasl.oauthbearer.allow.", "the audience is always checked, and the issuer if one is expected"),
            ("remote.", "tiering is built in, and the settings tidemark.remote.* tune it"),
            ("sasl.kerberos.", "Kerberos is not supported"),
            ("sasl.server.", "a request has at most 64 KiB until the client has logged in"),
            ("sasl.", "brokers do not log in to each other with SASL, and ACLs do not use the scope of a token"),
            ("metric", "the metrics are at /metrics of the HTTP port"),
            ("kafka.metrics.", "the metrics are at /metrics of the HTTP port"),
            ("metadata.log.dir", "the metadata log lies in the data directory"),
            ("controlled.shutdown.", "a broker always hands over its partitions before it stops, for up to 22 s"),
            ("telemetry.", "there is no client telemetry"),
            ("transaction.two.", "there is no two-phase commit"),
            ("unclean.", "a replica that lacks acknowledged records never leads"),
        ];
        let why = WHY.iter().find(|(family, _)| self.name.starts_with(family));
        why.map_or("it tunes threads, buffers, timers or files that Tidemark arranges in its own way", |(_, why)| why)
    }
}
