//! Reads a document from TOML, and checks all that can be checked without a site. Each mistake has its line.

use std::{collections::BTreeMap, fmt::Display, path::Path};

use tidemark_assembly::{
    managed::{
        routes::{self, Definition},
        values::{PARTITIONS, check_topic},
    },
    mqtt_rules,
};
use tidemark_client::wire::{
    edge::{BUDGETS, GOES_UP, PRIORITY},
    payload::{PROTO, PayloadSettings},
    queue::DEAD_LETTER_TOPIC,
};
use tidemark_link::settings::{Document, check_label};
use tidemark_query::{Clauses, open_clock};
use tidemark_server::metadata::topic_config::{GROUP_KEYS, TOPIC_KEYS, TopicKey, check_together, check_value};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use crate::{
    failure::Failure,
    filter_options::{names_proto_file, read_proto},
    queue, quota,
};

pub(super) type Values = BTreeMap<String, String>;
pub(super) type Node<'a> = &'a Spanned<DeValue<'a>>;
/// The byte at which it is, and its text.
pub(super) type Mistake = (usize, String);

pub(super) fn at<T: Display>(node: Node<'_>) -> impl Fn(T) -> Mistake {
    move |cause| (node.span().start, cause.to_string())
}

pub(crate) fn read(path: &Path) -> Result<Document, Failure> {
    let unreadable = |cause| {
        Failure::new(format!("cannot read {}: {cause}", path.display())).next("name a TOML file that is saved as UTF-8")
    };
    let text = std::fs::read_to_string(path).map_err(unreadable)?;
    let text = text.trim_start_matches('\u{feff}');
    let parsed =
        DeTable::parse(text).map_err(|error| (error.span().unwrap_or_default().start, error.message().to_owned()));
    parsed.and_then(|root| document(&Spanned::new(0..0, DeValue::Table(root.into_inner())), path)).map_err(
        |(byte, cause)| {
            let line = 1 + text.bytes().take(byte).filter(|byte| *byte == b'\n').count();
            Failure::new(format!("{}, line {line}: {cause}", path.display()))
                .next("correct the file; nothing was changed")
        },
    )
}

pub(super) fn entries<'a>(node: Node<'a>) -> Result<impl Iterator<Item = (&'a str, Node<'a>)>, Mistake> {
    let table =
        node.get_ref().as_table().ok_or("a table is needed here, such as { name = \"value\" }").map_err(at(node))?;
    Ok(table.iter().map(|(name, value)| (&**name.get_ref(), value)))
}

/// Returns the entries of a table whose keys are fixed, in the spelling of `known`.
pub(super) fn fields<'a, 'k>(node: Node<'a>, known: &[&'k str]) -> Result<BTreeMap<&'k str, Node<'a>>, Mistake> {
    let mut found = BTreeMap::new();
    for (name, value) in entries(node)? {
        let advice =
            if value.get_ref().is_table() { "; a name with a dot needs quotes, as in [topics.\"a.b\"]" } else { "" };
        let unknown =
            || at(value)(format!("the key {name} is unknown here; the keys are {}{advice}", known.join(", ")));
        let key = known.iter().find(|key| key.eq_ignore_ascii_case(&name.replace('_', "-"))).ok_or_else(unknown)?;
        if found.insert(*key, value).is_some() {
            return Err(at(value)(format!("{key} is given twice")));
        }
    }
    Ok(found)
}

pub(super) fn text(node: Node<'_>) -> Result<String, Mistake> {
    match node.get_ref() {
        DeValue::String(text) => Ok(text.replace("\r\n", "\n").trim().to_owned()),
        DeValue::Integer(number) => {
            i64::from_str_radix(number.as_str(), number.radix()).map(|number| number.to_string()).map_err(at(node))
        }
        DeValue::Float(number) => Ok(number.as_str().to_owned()),
        DeValue::Boolean(truth) => Ok(truth.to_string()),
        DeValue::Datetime(time) => Ok(time.to_string()),
        DeValue::Array(_) | DeValue::Table(_) => Err(at(node)("one value is needed here")),
    }
}

pub(super) fn one_or_more<'a>(node: Node<'a>) -> Vec<Node<'a>> {
    node.get_ref().as_array().map_or(vec![node], |all| all.iter().collect())
}

fn one_of(node: Node<'_>, [first, second]: [&str; 2]) -> Result<String, Mistake> {
    Some(text(node)?.to_lowercase())
        .filter(|word| word == first || word == second)
        .ok_or_else(|| at(node)(format!("write {first} or {second}")))
}

fn document(root: Node<'_>, path: &Path) -> Result<Document, Mistake> {
    let (sections, mut document) = (
        fields(root, &["select", "topics", "routes", "queues", "users", "bridges", "mqtt", "link"])?,
        Document::default(),
    );
    if !sections.contains_key("select") {
        return Err(at(root)(
            "the file must begin with its sites, as in select = { kind = \"bakery\" }; select = {} stands for all",
        ));
    }
    for (section, node) in sections {
        match section {
            "mqtt" => drop(document.settings.insert(section.to_owned(), mqtt_rules(node)?)),
            "link" => drop(document.settings.insert(section.to_owned(), link(node)?)),
            _ => entries(node)?.try_for_each(|(name, node)| add(&mut document, (section, name), node, path))?,
        }
    }
    Ok(document)
}

fn add(document: &mut Document, (section, name): (&str, &str), node: Node<'_>, path: &Path) -> Result<(), Mistake> {
    let values = match section {
        "select" => {
            let values: Vec<_> = one_or_more(node).into_iter().map(text).collect::<Result<_, _>>()?;
            values
                .iter()
                .map(String::as_str)
                .chain([name])
                .try_for_each(|word| check_label("label", word))
                .map_err(at(node))?;
            document.select.insert(name.to_owned(), values);
            return Ok(());
        }
        "topics" => check_topic(name).map_err(at(node)).and_then(|()| topic(node, path))?,
        "queues" if name.is_empty() => return Err(at(node)("a queue needs a name")),
        "queues" => queue(node)?,
        "users" => super::logins::user(name, node, path)?,
        "bridges" => super::logins::bridge(node, path)?,
        _ => route(name, node, path)?,
    };
    let mut reached = Vec::from_iter(values.get("to").cloned());
    document.settings.insert(format!("{section}.{name}"), values.clone());
    // The earlier routes have no cycle, so the search ends.
    while let Some(topic) = reached.pop() {
        if values.get("from") == Some(&topic) {
            return Err(at(node)(format!("the route {name} would close a cycle")));
        }
        reached.extend(
            document
                .settings
                .values()
                .filter(|other| other.get("from") == Some(&topic))
                .filter_map(|other| other.get("to").cloned()),
        );
    }
    Ok(())
}

fn set(values: &mut Values, node: Node<'_>, (key, value): (&str, String), known: &[TopicKey]) -> Result<(), Mistake> {
    let known = known
        .iter()
        .find(|one| one.name.eq_ignore_ascii_case(key))
        .ok_or_else(|| at(node)(format!("there is no setting {key}")))?;
    if known.name == DEAD_LETTER_TOPIC && !value.is_empty() {
        check_topic(&value).map_err(at(node))?;
    }
    // A site's broker may widen the bounds of a queue's numbers, down to these.
    let valid = if known.name.starts_with("share.")
        && value.parse::<u32>().is_ok_and(|number| number >= if key.ends_with(".ms") { 1000 } else { 2 })
    {
        tidemark_server::metadata::topic_config::Constraint::Any
    } else {
        known.valid
    };
    check_value(known.name, known.kind, valid, &value).map_err(at(node))?;
    values.insert(known.name.to_owned(), value).map_or(Ok(()), |_| Err(at(node)(format!("{key} is given twice"))))
}

/// Without quotes, TOML reads `retention.ms` as a table within a table.
fn config(values: &mut Values, node: Node<'_>, prefix: &str, known: &[TopicKey]) -> Result<(), Mistake> {
    entries(node)?.try_for_each(|(name, node)| match node.get_ref().is_table() {
        true => config(values, node, &format!("{prefix}{name}."), known),
        false => set(values, node, (&format!("{prefix}{name}"), text(node)?), known),
    })
}

fn topic(table: Node<'_>, path: &Path) -> Result<Values, Mistake> {
    let mut values = Values::new();
    for (key, node) in fields(table, &["config", "mirror", "priority", PARTITIONS])? {
        match key {
            "config" => config(&mut values, node, "", TOPIC_KEYS)?,
            "mirror" => set(&mut values, node, (GOES_UP, one_of(node, ["true", "false"])?), TOPIC_KEYS)?,
            "priority" => set(&mut values, node, (PRIORITY, one_of(node, ["high", "normal"])?), TOPIC_KEYS)?,
            _ => {
                let count: std::num::NonZeroU16 =
                    text(node)?.parse().or(Err("write a number from 1 to 65535")).map_err(at(node))?;
                values.insert(key.to_owned(), count.to_string());
            }
        }
    }
    let is = |key: &str, value: &str| values.get(key).is_some_and(|own| own.eq_ignore_ascii_case(value));
    if is(GOES_UP, "false") && is("tidemark.hold.until.mirrored", "true") {
        return Err(at(table)("a topic that is held until it is mirrored must go up, or it becomes full"));
    }
    if let Some(proto) = values.get_mut(PROTO).filter(|value| names_proto_file(value)) {
        *proto = read_proto(&path.parent().unwrap_or(path).join(&*proto)).map_err(at(table))?;
    }
    open_clock(&PayloadSettings::from_fn(|key| values.get(key).map(String::as_str))).map_err(at(table))?;
    check_together(&values).map(|()| values).map_err(at(table))
}

fn queue(table: Node<'_>) -> Result<Values, Mistake> {
    let (mut values, options) = (Values::new(), queue::QueueOptions::names());
    for (key, node) in fields(table, &options.iter().map(String::as_str).chain(["config"]).collect::<Vec<_>>())? {
        if key == "config" {
            config(&mut values, node, "", GROUP_KEYS)?;
        } else {
            let settings = queue::QueueOptions::parse_one(key, &text(node)?).map_err(at(node))?.settings();
            settings.into_iter().try_for_each(|setting| set(&mut values, node, setting, GROUP_KEYS))?;
        }
    }
    Ok(values)
}

fn route(name: &str, table: Node<'_>, path: &Path) -> Result<Values, Mistake> {
    let nodes = fields(table, &Vec::from_iter(routes::OWN_KEYS.into_iter().chain(Clauses::names())))?;
    let mut values = Values::new();
    for (key, node) in &nodes {
        let value = text(node)?;
        let value = if *key == "proto" {
            read_proto(&path.parent().unwrap_or(path).join(value)).map_err(at(node))?
        } else {
            value
        };
        values.insert((*key).to_owned(), value);
    }
    Definition::parse(name, &values).map(|_| values).map_err(|(key, cause)| at(nodes.get(key).unwrap_or(&table))(cause))
}

fn mqtt_rules(table: Node<'_>) -> Result<Values, Mistake> {
    let (Some(list), mut rules) = (fields(table, &["rules"])?.remove("rules"), Vec::new()) else {
        return Ok(Values::new());
    };
    for node in one_or_more(list) {
        rules.push(text(node)?);
        mqtt_rules::check_setting(mqtt_rules::MAP, &rules.join(",")).map_err(at(node))?;
    }
    Ok(Values::from([(mqtt_rules::MAP.to_owned(), rules.join(","))]))
}

fn link(table: Node<'_>) -> Result<Values, Mistake> {
    let setting = |(key, node)| match key {
        "mirror" => Ok((GOES_UP.to_owned(), one_of(node, ["true", "false"])?)),
        _ => {
            let size = text(node)?;
            let bytes =
                if size.eq_ignore_ascii_case("none") { -1 } else { quota::parse_size(&size).map_err(at(node))? };
            Ok((BUDGETS[usize::from(key == "monthly-budget")].to_owned(), bytes.to_string()))
        }
    };
    fields(table, &["mirror", "daily-budget", "monthly-budget"])?.into_iter().map(setting).collect()
}
