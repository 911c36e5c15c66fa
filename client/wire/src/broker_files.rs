//! Compares the settings that must be the same in the files of all brokers. From feature level 3 on, the metadata has them.
//! Below that level, the check asks each broker.

use std::collections::{BTreeMap, BTreeSet};

use crate::lifetime::{RULES, Rule, UNDO_MS};

/// The kind of problem that [`differences`] describes.
pub const KIND: &str = "differing-setting";

/// The feature level from which the metadata has the files.
pub const FIRST_LEVEL: i16 = 3;
/// The end of a sentence of [`unreplicated_differences`] if the next level ends the danger.
pub const UPGRADE_ADVICE: &str = "give all brokers the same value, or run `tidemark cluster upgrade`, after which they use one that deletes nothing more";
/// The end of such a sentence otherwise.
pub const UPGRADE_DANGER: &str =
    "give all brokers the same value, because after an upgrade those without one would follow the others and keep less";

/// Keys and values of one broker.
pub type File = BTreeMap<String, String>;

const LISTENERS: &str = "listeners";
/// The names of administrators are not for everybody who may run the check.
const SUPER_USERS: &str = "super.users";
const VALUE_CHARS_MAX: usize = 8000;

const ACCESS: &str = "a client's access depends on the broker that it reaches";
const REPLICAS: &str = "the number of copies of a record depends on which broker leads";
const RETENTION: &str = "a record's life depends on which broker leads";

/// The key, its built-in value, what a difference means, and the setting without which a broker does not use it.
pub const COMPARED: &[(&str, &str, &str, Option<&str>)] = &[
    ("authorizer.class.name", "", "a broker without it serves its partitions to everybody", None),
    ("allow.everyone.if.no.acl.found", "false", ACCESS, Some("authorizer.class.name")),
    (SUPER_USERS, "", ACCESS, Some("authorizer.class.name")),
    (LISTENERS, "PLAINTEXT://127.0.0.1:9092", ACCESS, None),
    ("ssl.client.auth", "none", ACCESS, None),
    ("ssl.principal.mapping.rules", "DEFAULT", ACCESS, None),
    ("sasl.oauthbearer.expected.audience", "", ACCESS, None),
    ("sasl.oauthbearer.expected.issuer", "", ACCESS, None),
    ("tidemark.http.login.required", "auto", ACCESS, Some("tidemark.http.listener")),
    ("tidemark.mqtt.login.required", "auto", ACCESS, Some("tidemark.mqtt.listeners")),
    ("tidemark.amqp.login.required", "auto", ACCESS, Some("tidemark.amqp.listeners")),
    ("tidemark.mqtt.session.expiry.seconds", "2592000", RETENTION, Some("tidemark.mqtt.listeners")),
    ("default.replication.factor", "1", REPLICAS, None),
    ("min.insync.replicas", "1", REPLICAS, None),
    ("offsets.topic.replication.factor", "3", REPLICAS, None),
    ("transaction.state.log.replication.factor", "3", REPLICAS, None),
    ("transaction.state.log.min.isr", "2", REPLICAS, None),
];

/// Returns what a broker tells the others about its file: the rules that it sets, and the compared settings that it uses.
pub fn shared_part(file: &File) -> File {
    let chosen = RULES.iter().filter_map(|rule| Some((rule.key, file.get(rule.key)?.trim().to_owned())));
    let is_set = |key: &str| file.get(key).is_some_and(|value| !value.trim().is_empty());
    let used = COMPARED.iter().filter(|(.., needed)| needed.is_none_or(is_set));
    let compared = used.map(|&(key, built_in, ..)| {
        let value = file.get(key).map_or(built_in, |value| value.trim());
        let normal = match key {
            LISTENERS => protocols(value, file),
            SUPER_USERS => sorted(value.split(';').map(str::to_owned)),
            _ if value.bytes().all(|byte| byte.is_ascii_alphabetic()) => value.to_ascii_lowercase(),
            _ => value.to_owned(),
        };
        (key, normal)
    });
    chosen.chain(compared).map(|(key, value)| (key.to_owned(), value.chars().take(VALUE_CHARS_MAX).collect())).collect()
}

fn sorted(items: impl Iterator<Item = String>) -> String {
    let distinct: BTreeSet<_> = items.map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect();
    Vec::from_iter(distinct).join(",")
}

/// Returns the security protocols of the listeners for clients. Their addresses differ in any case.
fn protocols(listeners: &str, file: &File) -> String {
    let list = |key: &str| file.get(key).map_or("", String::as_str).split(',').map(str::trim);
    let names = listeners.split(',').map(|url| url.split_once("://").map_or("PLAINTEXT", |(name, _)| name.trim()));
    let of_clients = names.filter(|name| !list("controller.listener.names").any(|own| own.eq_ignore_ascii_case(name)));
    sorted(of_clients.map(|name| {
        let mut map = list("listener.security.protocol.map").filter_map(|item| item.split_once(':'));
        let mapped = map.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
        mapped.map_or(name, |(_, protocol)| protocol).to_ascii_uppercase()
    }))
}

/// Returns a sentence for each setting of access or replicas in which the brokers differ.
pub fn differences(files: &BTreeMap<i32, File>) -> Vec<String> {
    let sentence = |&(key, _, consequence, _): &(&str, &str, &str, _)| {
        let values = Vec::from_iter(files.iter().filter_map(|(id, file)| Some((*id, file.get(key)?.as_str()))));
        let differs = values.iter().any(|(_, value)| *value != values[0].1);
        differs.then(|| format!("{}, so {consequence}; give all brokers the same value", who_has_what(key, &values)))
    };
    COMPARED.iter().filter_map(sentence).collect()
}

/// Returns a sentence for each rule in which the brokers of a cluster below level 3 differ.
pub fn unreplicated_differences(files: &BTreeMap<i32, File>) -> Vec<String> {
    let sentence = |rule: &Rule| {
        let values = Vec::from_iter(
            files.iter().map(|(id, file)| (*id, file.get(rule.key).map_or(rule.built_in, String::as_str))),
        );
        let differs = values.iter().any(|(_, value)| !rule.is_same(value, values[0].1));
        let named = Vec::from_iter(files.values().filter_map(|file| file.get(rule.key)).map(String::as_str));
        let is_short = rule.longest(named.iter().copied()).is_some_and(|longest| !rule.covers(&longest, rule.built_in));
        let shortens = rule.guards_history && is_short && named.len() < files.len() && 2 * named.len() > files.len();
        let advice = if shortens { UPGRADE_DANGER } else { UPGRADE_ADVICE };
        differs.then(|| format!("{}, so {RETENTION}; {advice}", who_has_what(rule.key, &values)))
    };
    RULES.iter().filter(|rule| **rule != UNDO_MS).filter_map(sentence).collect()
}

/// Returns a text such as `the brokers differ in KEY (brokers 1, 2: -1; broker 3: not set)`.
pub fn who_has_what(key: &str, values: &[(i32, &str)]) -> String {
    let mut by_value = BTreeMap::<&str, Vec<String>>::new();
    for (id, value) in values {
        by_value.entry(value).or_default().push(id.to_string());
    }
    let groups = by_value.iter().enumerate().map(|(place, (value, ids))| {
        let shown = match (key, place) {
            _ if value.is_empty() => "not set",
            (SUPER_USERS, 0) => "one list",
            (SUPER_USERS, _) => "another list",
            _ => value,
        };
        format!("broker{} {}: {shown}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
    });
    format!("the brokers differ in {key} ({})", Vec::from_iter(groups).join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(files: [&[(&str, &str)]; 2]) -> Vec<String> {
        let file =
            |pairs: &[(&str, &str)]| pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        differences(&(1..).zip(files.map(|pairs| shared_part(&file(pairs)))).collect())
    }

    #[test]
    fn only_a_different_effect_is_a_difference() {
        let authorizer = ("authorizer.class.name", "a.B");
        let one =
            [authorizer, (SUPER_USERS, "User:a;User:b"), (LISTENERS, "SSL://one:1"), ("ssl.client.auth", "NONE ")];
        let other = [
            authorizer,
            (SUPER_USERS, "User:b; User:a;"),
            (LISTENERS, "out://other:2,CONTROLLER://other:3"),
            ("listener.security.protocol.map", "OUT:ssl,CONTROLLER:PLAINTEXT"),
            ("controller.listener.names", "CONTROLLER"),
            ("tidemark.mqtt.listeners", "other:4"),
            ("tidemark.mqtt.login.required", "true"),
        ];
        assert_eq!(compare([&one, &other]), [""; 0]);
        let found = compare([&one, &[authorizer, (SUPER_USERS, "User:c")]]).concat();
        assert!(found.contains("listeners (broker 2: PLAINTEXT; broker 1: SSL)"), "{found}");
        assert!(found.contains(SUPER_USERS) && !found.contains("User:"), "{found}");
    }
}
