//! The rules that map MQTT's topic names to topics and keys.

use tidemark_client::wire::{
    fields::TOPIC_NAME_LEN_MAX,
    mqtt::DEFAULT_TOPIC,
    own_topics::{is_protected, is_reserved},
};

use crate::{
    name,
    refusal::{Reason, Result},
};

const USER: &str = "{user}";
/// As the topic of a rule, it denies access.
const DENIED: &str = "-";

/// The rules of `--mqtt-map`, in order. The first that matches decides.
#[derive(Debug, Clone)]
pub struct Rules(Vec<Rule>);

#[derive(Debug, Clone)]
struct Rule {
    /// A level such as `{site}` matches like `+`.
    levels: Vec<String>,
    topic: String,
    key: Option<String>,
}

/// Where the messages with a name are, or where those that match a filter can be.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Target {
    /// For a filter, `*` stands for any text.
    pub topic: String,
    /// `None` stands for the whole name.
    pub key: Option<String>,
    /// The level that the rule calls `{user}`. It is `+` where a filter has a wildcard.
    pub owner: Option<String>,
    /// No rule leads here, so only the devices of the topic's tenant may read it.
    pub is_confined: bool,
}

impl Rules {
    /// Reads rules of the form `FILTER TOPIC [KEY]`.
    ///
    /// # Errors
    /// The text names the first invalid rule and the cause.
    pub fn parse(texts: &[String]) -> std::result::Result<Self, String> {
        let mut rules = Vec::<Rule>::new();
        for text in texts {
            let rule = Rule::parse(text).map_err(|cause| format!("the rule `{text}` {cause}"))?;
            let filter: Vec<_> = rule.levels.iter().map(|level| if is_variable(level) { "+" } else { level }).collect();
            if rules.iter().any(|earlier| earlier.overlap(&filter.join("/")) == Some(true)) {
                return Err(format!(
                    "the rule `{text}` would never apply, because an earlier one matches first; move it up"
                ));
            }
            rules.push(rule);
        }
        rules.extend(Self::all_to(DEFAULT_TOPIC.to_owned()).0);
        Ok(Self(rules))
    }

    /// Returns what [`Self::parse`] reads, which leaves out the last rule.
    pub(crate) fn texts(&self) -> Vec<String> {
        let text = |rule: &Rule| {
            format!("{} {} {}", rule.levels.join("/"), rule.topic, rule.key.as_deref().unwrap_or_default())
        };
        self.0.iter().take(self.0.len().saturating_sub(1)).map(text).collect()
    }

    /// Returns the filter of the rule that gives a name another topic than the default.
    pub(crate) fn filter_for(&self, name: &str) -> Option<String> {
        let rule = self.0.iter().find(|rule| rule.overlap(name).is_some())?;
        (![DEFAULT_TOPIC, DENIED].contains(&&*rule.topic)).then(|| rule.levels.join("/"))
    }

    /// Whether a rule has exactly this topic, so that no client has chosen a part of it.
    pub(crate) fn names(&self, topic: &str) -> bool {
        self.0.iter().any(|rule| rule.topic == topic)
    }

    /// Returns the pattern of each rule's topics.
    pub(crate) fn patterns(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|rule| rule.topic != DENIED).map(|rule| rule.target("#").topic)
    }

    /// Returns the pattern of each topic that a rule divides by `{user}`, and the filter with `%u` that confines in the same
    /// way. In both, `*` stands for a level that becomes a part of the topic's name.
    pub(crate) fn with_users(&self) -> impl Iterator<Item = (String, String)> {
        let divides = |rule: &&Rule| {
            rule.topic != DENIED && !rule.topic.contains(USER) && rule.levels.iter().any(|level| level == USER)
        };
        self.0.iter().filter(divides).map(|rule| {
            let levels = rule.levels.iter().map(|level| match &**level {
                USER => "%u",
                level if !is_variable(level) => level,
                level if rule.topic.contains(level) => "*",
                _ => "+",
            });
            (rule.target("#").topic, levels.collect::<Vec<_>>().join("/"))
        })
    }

    /// Returns the topic for the messages with a name, and their key if that is not the name.
    ///
    /// # Errors
    /// The text says why the name is refused.
    #[doc(hidden)]
    pub fn place(&self, name: &str) -> std::result::Result<(String, Option<String>), String> {
        if name.contains(['+', '#']) || !name::is_filter(name) || name.starts_with('$') {
            return Err(format!("{name:.100} is not a topic that a client of MQTT can publish to"));
        }
        self.target(name).map(|target| (target.topic, target.key)).map_err(|refusal| refusal.to_string())
    }

    /// Whether a topic can have messages that match a filter.
    #[doc(hidden)]
    pub fn may_have(&self, topic: &str, filter: &str) -> bool {
        self.targets(filter).iter().any(|target| includes(&target.topic, topic))
    }

    pub(crate) fn all_to(topic: String) -> Self {
        Self(vec![Rule { levels: vec!["#".to_owned()], topic, key: None }])
    }

    pub(crate) fn target(&self, name: &str) -> Result<Target> {
        let rule = self.0.iter().find(|rule| rule.overlap(name).is_some()).filter(|rule| rule.topic != DENIED);
        let target = rule.ok_or(Reason::NotAuthorized.because("a rule of the broker denies this topic"))?.target(name);
        Reason::InvalidTopicName.unless(
            is_open_topic(&target.topic),
            "a rule uses a level in the name of a Kafka topic, and that name is not allowed",
        )?;
        Ok(target)
    }

    /// Returns a target for each rule that can apply to a name that matches the filter.
    pub(crate) fn targets(&self, filter: &str) -> Vec<Target> {
        let mut targets = Vec::new();
        for rule in &self.0 {
            let Some(covers) = rule.overlap(filter) else { continue };
            targets.extend((rule.topic != DENIED).then(|| rule.target(filter)));
            if covers {
                break;
            }
        }
        targets
    }
}

impl Rule {
    fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        let (filter, topic, key) = match text.split_whitespace().collect::<Vec<_>>()[..] {
            [filter, topic] => (filter, topic, None),
            [filter, topic, key] if topic != DENIED => (filter, topic, Some(key)),
            _ => return Err("does not have the form `FILTER TOPIC [KEY]` or `FILTER -`"),
        };
        let levels: Vec<_> = filter.split('/').map(str::to_owned).collect();
        let has_brace = |text: &str| text.contains(['{', '}']);
        let is_unique = |level: &String| levels.iter().filter(|other| *other == level).count() == 1;
        if !name::is_filter(filter)
            || !levels.iter().all(|level| !has_brace(level) || (is_variable(level) && is_unique(level)))
        {
            return Err("has an invalid filter; + and {NAME} stand for a whole level, each NAME once, and # is last");
        }
        let rule = Self { levels, topic: topic.to_owned(), key: key.map(str::to_owned) };
        let example = rule.target(&"x/".repeat(rule.levels.len()));
        if has_brace(&example.topic) || example.key.as_deref().is_some_and(has_brace) {
            return Err("uses a {NAME} that its filter does not have");
        } else if !is_open_topic(&example.topic) {
            return Err("has an invalid topic; use letters, digits, `.`, `_` and `-`, and do not begin with `__`");
        }
        Ok(rule)
    }

    /// Returns `None` if the rule matches no name of the filter, and otherwise whether it matches all of them.
    fn overlap(&self, filter: &str) -> Option<bool> {
        let (mut others, mut covers) = (filter.split('/'), true);
        for own in &self.levels {
            match (own.as_str(), others.next()) {
                ("#", _) => return Some(covers),
                (_, Some("#")) => return Some(false),
                (_, Some(other)) if own == "+" || is_variable(own) || own == other => {}
                (_, Some("+")) => covers = false,
                _ => return None,
            }
        }
        others.next().map_or(Some(covers), |other| (other == "#").then_some(false))
    }

    fn target(&self, filter: &str) -> Target {
        let level = |variable: &str, wildcard| {
            let place = self.levels.iter().position(|own| own == variable)?;
            Some(filter.split('/').nth(place).filter(|level| !matches!(*level, "+" | "#")).unwrap_or(wildcard))
        };
        let fill = |template: &str| {
            let mut filled = String::new();
            for part in template.split_inclusive('}') {
                match part.find('{').and_then(|brace| Some([&part[..brace], level(&part[brace..], "*")?])) {
                    Some(pieces) => filled.extend(pieces),
                    None => filled.push_str(part),
                }
            }
            filled
        };
        Target {
            topic: fill(&self.topic),
            key: self.key.as_deref().map(fill),
            owner: level(USER, "+").map(str::to_owned),
            is_confined: false,
        }
    }
}

fn is_variable(level: &str) -> bool {
    let inner = level.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    inner.is_some_and(|inner| !inner.is_empty() && !inner.contains(['{', '}']))
}

/// Whether Kafka allows the name, and it is not that of an internal topic.
fn is_open_topic(topic: &str) -> bool {
    let is_legal = topic.len() <= TOPIC_NAME_LEN_MAX
        && topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    is_legal && !matches!(topic, "" | "." | "..") && !is_reserved(topic) && !is_protected(topic)
}

/// Whether a topic is one of those that [`Target::topic`] stands for.
pub(crate) fn includes(pattern: &str, topic: &str) -> bool {
    let Some((head, tail)) = pattern.rsplit_once('*') else { return pattern == topic && is_open_topic(topic) };
    let mut pieces = head.split('*');
    let rest = topic.strip_suffix(tail).and_then(|rest| rest.strip_prefix(pieces.next()?));
    rest.and_then(|rest| pieces.try_fold(rest, |rest, piece| Some(rest.split_once(piece)?.1))).is_some()
        && is_open_topic(topic)
}

#[cfg(test)]
mod tests {
    use tidemark_system::Random;

    use super::*;

    fn rules(texts: &str) -> std::result::Result<Rules, String> {
        Rules::parse(&texts.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_level_stays_text_and_cannot_name_an_internal_topic() {
        let rules = rules("no/# -,p/{a}/{b} {a} {b}:{a}").unwrap();
        assert_eq!(rules.target("p/x/{a}").unwrap().key.unwrap(), "{a}:x");
        assert_eq!(rules.target("$other").unwrap().topic, "mqtt");
        for name in ["no", "p/__consumer_offsets/k", "p/e.__tidemark_devices/k", "p/a b/k", "p//k", "p/*/k"] {
            assert!(rules.target(name).is_err(), "{name}");
        }
        assert_eq!(rules.targets("no/+"), []);
    }

    #[test]
    fn a_rule_that_cannot_work_is_refused() {
        for text in ["a", "a t k x", "a - k", "a#b t", "a{b} t", "{a}/{a} t", "a {b}", "a t {b}", "a t/u", "# t,a u"] {
            assert!(rules(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_targets_of_a_filter_include_the_topic_of_each_matching_name() {
        let (rules, random) = (rules("a/b -,a/{x}/{y}/# t-{x}.{y}.z,+/b u,b/{x} {x}").unwrap(), Random::seeded(1));
        let levels = |choices| {
            (0..=random.below(4))
                .map(|_| ["a", "b", "+", "#"][random.below(choices) as usize])
                .collect::<Vec<_>>()
                .join("/")
        };
        for _ in 0..20_000 {
            let (filter, name) = (levels(4), levels(2));
            if let (true, Ok(own)) = (name::is_filter(&filter) && name::matches(&filter, &name), rules.target(&name)) {
                assert!(rules.targets(&filter).iter().any(|one| includes(&one.topic, &own.topic)), "{filter} {name}");
            }
        }
    }
}
