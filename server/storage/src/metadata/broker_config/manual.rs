//! Prints the tables of `docs/settings.md` from the declarations, and checks that the page has them.
//!
//! `UPDATE_DOCS=1 cargo test --workspace --lib -- manual` writes them into the page.
#![allow(clippy::disallowed_methods, reason = "the test reads and writes a page of the manual")]

use std::{collections::BTreeMap, fs};

use super::{
    setting::{BrokerSetting, Effect},
    table::SECTIONS,
};
use crate::metadata::topic_config::topic_key;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/settings.md");
const END: &str = "<!-- end of the generated table -->";

/// Writes a number in the largest unit that divides it.
fn with_unit(number: i64, units: &[(i64, &str)]) -> String {
    match units.iter().find(|(size, _)| number > 0 && number % size == 0) {
        Some((size, unit)) => format!("{number} ({} {unit})", number / size),
        None => number.to_string(),
    }
}

fn default(setting: &BrokerSetting) -> String {
    let value = setting.default.or_else(|| Some(topic_key(setting.topic_key?)?.default)).unwrap_or_default();
    let has = |word| setting.name.split('.').any(|part| part == word);
    match (setting.shown, value.parse::<i64>()) {
        (Some(words), _) => words.to_owned(),
        _ if value.is_empty() => "none".to_owned(),
        (_, Ok(i64::MAX | 0x7fff_ffff)) => "no limit".to_owned(),
        (_, Ok(ms)) if has("ms") => with_unit(ms, &[(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")]),
        (_, Ok(bytes)) if has("bytes") || has("buffer") => with_unit(bytes, &[(1 << 30, "GiB"), (1 << 20, "MiB")]),
        (_, Ok(number)) => number.to_string(),
        _ => format!("`{value}`"),
    }
}

fn applied(settings: &[BrokerSetting]) -> String {
    let row = |setting: &BrokerSetting| {
        let flag = setting.flag.map(|flag| format!(", `{flag}`")).unwrap_or_default();
        let when = if setting.is_dynamic { "yes" } else { "no" };
        format!("| `{}`{flag} | {} | {when} | {} |\n", setting.name, default(setting), setting.meaning())
    };
    "| key, flag | default | changes at run time | meaning |\n| --- | --- | --- | --- |\n".to_owned()
        + &settings.iter().map(row).collect::<String>()
}

fn unsafe_to_ignore(settings: &[BrokerSetting]) -> String {
    let row = |setting: &BrokerSetting| {
        let Effect::Unsafe { unless, advice } = setting.effect else { panic!("{} is not unsafe", setting.name) };
        let accepted = match unless {
            None => "see below".to_owned(),
            Some([]) => "none".to_owned(),
            Some(values) => format!("`{}`", values.join("`, `")),
        };
        format!("| `{}` | {accepted} | {advice} |\n", setting.name)
    };
    "| key | accepted values | reason |\n| --- | --- | --- |\n".to_owned()
        + &settings.iter().map(row).collect::<String>()
}

fn harmless(settings: &[BrokerSetting]) -> String {
    let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
    settings.iter().for_each(|setting| by_reason.entry(setting.why_harmless()).or_default().push(setting.name));
    let rows = by_reason.iter().map(|(why, names)| format!("| {why} | `{}` |\n", names.join("`, `")));
    "| reason | keys |\n| --- | --- |\n".to_owned() + &rows.collect::<String>()
}

#[test]
fn the_manual_has_the_tables_of_the_declarations() {
    let written = fs::read_to_string(PAGE).unwrap();
    let mut page = written.clone();
    for (name, settings) in SECTIONS {
        let table = match *name {
            "unsafe" => unsafe_to_ignore(settings),
            "harmless" => harmless(settings),
            _ => applied(settings),
        };
        let begin = format!("<!-- generated table: {name} -->\n");
        let start = page.find(&begin).unwrap_or_else(|| panic!("add {begin} to the page")) + begin.len();
        let end = start + page[start..].find(END).unwrap();
        page.replace_range(start..end, &format!("\n{table}\n"));
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return fs::write(PAGE, page).unwrap();
    }
    assert!(page == written, "docs/settings.md is out of date; run this test with UPDATE_DOCS=1");
}
