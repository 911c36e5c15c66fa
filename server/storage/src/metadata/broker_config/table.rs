//! Joins the sections of broker settings into one table, and finds the declaration of a key.

use super::{
    cluster::{CLUSTER, LINK, MIRROR},
    coordinators::{GROUPS, QUEUES, TRANSACTIONS},
    devices::{AMQP, DEVICES, MQTT},
    harmless::HARMLESS,
    network::{HTTP, NETWORK},
    remote::REMOTE,
    security::{ACLS, PLACEHOLDERS, SASL, TLS},
    setting::{BrokerSetting, Effect},
    storage::{STORAGE, TOPIC_DEFAULTS, TOPICS},
    unsafe_to_ignore::UNSAFE,
};

/// The sections, each with the name of its table in the manual.
pub(super) const SECTIONS: &[(&str, &[BrokerSetting])] = &[
    ("network", NETWORK),
    ("http", HTTP),
    ("mqtt", MQTT),
    ("amqp", AMQP),
    ("devices", DEVICES),
    ("tls", TLS),
    ("sasl", SASL),
    ("acls", ACLS),
    ("placeholders", PLACEHOLDERS),
    ("storage", STORAGE),
    ("remote", REMOTE),
    ("topics", TOPICS),
    ("topic-defaults", TOPIC_DEFAULTS),
    ("cluster", CLUSTER),
    ("groups", GROUPS),
    ("queues", QUEUES),
    ("transactions", TRANSACTIONS),
    ("mirror", MIRROR),
    ("link", LINK),
    ("unsafe", UNSAFE),
    // This section is the last, and its place makes its settings harmless.
    ("harmless", HARMLESS),
];

const COUNT: usize = {
    let (mut count, mut section) = (0, 0);
    while section < SECTIONS.len() {
        count += SECTIONS[section].1.len();
        section += 1;
    }
    count
};

/// All broker settings.
pub static ALL_BROKER_SETTINGS: &[BrokerSetting] = &{
    let (mut all, mut section, mut row, mut place) = ([NETWORK[0]; COUNT], 0, 0, 0);
    while place < COUNT {
        all[place] = SECTIONS[section].1[row];
        if section == SECTIONS.len() - 1 {
            all[place].effect = Effect::Harmless;
        }
        (section, row) = if row + 1 < SECTIONS[section].1.len() { (section, row + 1) } else { (section + 1, 0) };
        place += 1;
    }
    all
};

/// Finds the declaration of a key, which may have the prefix of a listener.
pub fn broker_setting(key: &str) -> Option<&'static BrokerSetting> {
    let (listener, name) = split_listener_prefix(key);
    let setting = ALL_BROKER_SETTINGS.iter().find(|setting| setting.name == name)?;
    (listener.is_none() || setting.is_per_listener).then_some(setting)
}

/// Splits `listener.name.NAME.KEY` and `listener.name.NAME.MECHANISM.KEY` into `NAME` and `KEY`.
pub fn split_listener_prefix(key: &str) -> (Option<&str>, &str) {
    const MECHANISMS: [&str; 5] = ["plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer.", "gssapi."];
    match key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) {
        Some((listener, rest)) => {
            (Some(listener), MECHANISMS.iter().find_map(|prefix| rest.strip_prefix(prefix)).unwrap_or(rest))
        }
        None => (None, key),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::metadata::topic_config::{GROUP_KEYS, TOPIC_KEYS};

    #[test]
    fn each_setting_is_declared_once_with_a_description_and_a_valid_default() {
        let mut names = BTreeSet::new();
        for setting in ALL_BROKER_SETTINGS {
            let (name, description) = (setting.name, setting.description());
            assert!(names.insert(name), "{name} is declared twice");
            assert!(description.ends_with('.') && description.len() > 20, "{name}: {description}");
            assert_eq!(setting.default.map_or(Ok(()), |default| setting.check(default)), Ok(()), "{name}");
            assert_eq!(setting.default.and_then(|default| setting.unsafe_with(default)), None, "{name}");
        }
        assert_eq!(broker_setting("made.up"), None);
    }

    #[test]
    fn an_inherited_setting_is_applied_if_and_only_if_its_heir_is() {
        for key in TOPIC_KEYS.iter().chain(GROUP_KEYS) {
            let Some(name) = key.broker_key else { continue };
            let setting = broker_setting(name).unwrap_or_else(|| panic!("declare {name}"));
            assert_eq!(setting.effect == Effect::Applied, key.acts, "{name}");
            assert!(setting.default.is_none_or(|default| default == key.default), "{name}");
        }
    }

    #[test]
    fn only_some_settings_take_the_prefix_of_a_listener() {
        let name = |key| broker_setting(key).map(|setting| setting.name);
        assert_eq!(name("listener.name.outside.plain.sasl.jaas.config"), Some("sasl.jaas.config"));
        assert_eq!(name("listener.name.outside.max.connections"), Some("max.connections"));
        assert_eq!(name("listener.name.outside.authorizer.class.name"), None);
    }
}
