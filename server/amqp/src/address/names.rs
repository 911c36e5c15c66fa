//! Gives every address a topic of its own, and matches names against wildcards.

use tidemark_server_gateway::digest;

/// This is also the limit for the name of a topic.
pub(crate) const NAME_BYTES_MAX: usize = 249;
/// An escaped name leaves room for its digest, and for the prefix of its copy in a core.
const READABLE_BYTES_MAX: usize = 120;

pub(crate) fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

pub(super) fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.chars().all(is_in_name) && !matches!(text, "." | "..")
}

/// Returns the topic for an address that cannot have the topic of its name. This is stored, so it must never change.
pub(crate) fn escape(name: &str) -> String {
    // Two underscores would mark one of the broker's own topics.
    let parts = name.split(|c| !is_in_name(c)).flat_map(|part| part.split("__")).filter(|part| !part.is_empty());
    let mut readable = Vec::from_iter(parts).join("-");
    readable.truncate(READABLE_BYTES_MAX);
    let readable = if readable.is_empty() { "address" } else { &readable };
    format!("{readable}-{:016x}", digest(&[name.as_bytes()]) as u64)
}

/// Whether one of a name's words is a wildcard.
pub(crate) fn is_pattern(name: &str) -> bool {
    name.split('.').any(|word| matches!(word, "*" | "#" | ">"))
}

/// `*` stands for one word between dots, and `#` or `>` for any number of them.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    matches_parts(pattern.split('.'), name.split('.'), "*", &["#", ">"])
}

pub(crate) fn matches_mqtt(filter: &str, name: &str) -> bool {
    matches_parts(filter.split('/'), name.split('/'), "+", &["#"])
}

/// `?` stands for one character, and `*` for any number of them.
pub(crate) fn matches_text(pattern: &str, name: &str) -> bool {
    let [wanted, characters] = [pattern, name].map(|text| text.split_inclusive(|_| true));
    matches_parts(wanted, characters, "?", &["*"])
}

fn matches_parts<'a, Parts>(mut wanted: Parts, mut words: Parts, one: &str, any: &[&str]) -> bool
where
    Parts: Iterator<Item = &'a str> + Clone,
{
    // After a mismatch, the last wildcard for any words takes one more.
    let mut fallback = None;
    loop {
        let before = words.clone();
        match (wanted.next(), words.next()) {
            (Some(own), _) if any.contains(&own) => {
                fallback = Some((wanted.clone(), before.clone()));
                words = before;
            }
            (Some(own), Some(word)) if own == one || own == word => {}
            (None, None) => return true,
            _ => {
                let Some((rest, skipped)) = &mut fallback else { return false };
                if skipped.next().is_none() {
                    return false;
                }
                wanted = rest.clone();
                words = skipped.clone();
            }
        }
    }
}

#[test]
fn every_name_gets_a_valid_topic_of_its_own() {
    let long = "x".repeat(900);
    let names = ["jms/Orders", "jms:Orders", "größe", "оплата", "заказы", "__tidemark/x", "_/_", "_", "..", &long];
    let topics = std::collections::BTreeSet::from(names.map(escape));
    assert_eq!(topics.len(), names.len());
    assert!(topics.iter().all(|topic| is_name(topic) && !topic.contains("__")), "{topics:?}");
    assert_eq!(escape("jms/Orders"), "jms-Orders-bf79611307f784e5");
}

#[test]
fn wildcards_stand_for_whole_words() {
    let names = ["news", "news.a", "news.a.b", "newsa", "old.a.b"];
    for (pattern, expected) in [
        ("news.#", &["news", "news.a", "news.a.b"][..]),
        ("news.*", &["news.a"]),
        ("#.b", &["news.a.b", "old.a.b"]),
        ("*.#.a.#", &["news.a", "news.a.b", "old.a.b"]),
        ("*", &["news", "newsa"]),
    ] {
        assert_eq!(Vec::from_iter(names.into_iter().filter(|name| matches(pattern, name))), expected, "{pattern}");
    }
}

#[test]
fn the_pattern_for_spring_spares_ordinary_names() {
    let names = ["errors-user0f3kq9zx", "errors-user5c1e2a70-41d2", "new-users", "active-users.eu"];
    assert_eq!(names.map(|name| matches_text("*-user????????*", name)), [true, true, false, false]);
}
