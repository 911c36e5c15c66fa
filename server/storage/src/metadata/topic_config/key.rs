//! The definition of a setting, and the validation of its values.

use super::keys::TOPIC_KEYS;

/// Types of settings; the numbers are DescribeConfigs' `config_type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ConfigKind {
    /// `true` or `false`.
    Boolean = 1,
    /// Any text.
    String = 2,
    /// A 32-bit integer.
    Int = 3,
    /// A 16-bit integer.
    Short = 4,
    /// A 64-bit integer.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// A comma-separated list.
    List = 7,
    /// The name of a Java class, which is never loaded.
    Class = 8,
    /// A secret; never shown.
    Password = 9,
}

/// A restriction on the values of a type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Constraint {
    /// Any value.
    Any,
    /// At least this number.
    Min(i64),
    /// An inclusive range.
    Range(i64, i64),
    /// A ratio from 0 to 1.
    Share,
    /// One of these.
    OneOf(&'static [&'static str]),
    /// A list whose items come from these values.
    ListOf(&'static [&'static str]),
    /// A list of replicas, `PARTITION:BROKER`, or `*` for all.
    Replicas,
    /// A list of hosts, each with a number: `host:5`.
    PerHost,
}

/// A setting of a topic, a group, or a subscription to clients' metrics.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TopicKey {
    /// The name of the setting.
    pub name: &'static str,
    /// The type of the value.
    pub kind: ConfigKind,
    /// Kafka's default.
    pub default: &'static str,
    /// The broker setting that provides the default, if any.
    pub broker_key: Option<&'static str>,
    /// The valid values.
    pub valid: Constraint,
    /// Whether the setting has an effect in Tidemark.
    pub acts: bool,
    /// A one-line description.
    pub doc: &'static str,
}

/// Finds a topic setting by its name.
pub fn topic_key(name: &str) -> Option<&'static TopicKey> {
    TOPIC_KEYS.binary_search_by(|key| key.name.cmp(name)).ok().map(|place| &TOPIC_KEYS[place])
}

/// Checks a value against type and bounds.
///
/// # Errors
/// A message in Kafka's form, for INVALID_CONFIG.
pub fn check_value(name: &str, kind: ConfigKind, valid: Constraint, value: &str) -> Result<(), String> {
    let refuse = |why: &str| Err(format!("Invalid value {value} for configuration {name}: {why}"));
    let value = value.trim();
    let number: Option<i64> = match kind {
        ConfigKind::Boolean if !value.eq_ignore_ascii_case("true") && !value.eq_ignore_ascii_case("false") => {
            return refuse("Expected value to be either true or false");
        }
        ConfigKind::Int => match value.parse::<i32>() {
            Ok(number) => Some(number.into()),
            Err(_) => return refuse("Not a number of type INT"),
        },
        ConfigKind::Short => match value.parse::<i16>() {
            Ok(number) => Some(number.into()),
            Err(_) => return refuse("Not a number of type SHORT"),
        },
        ConfigKind::Long => match value.parse::<i64>() {
            Ok(number) => Some(number),
            Err(_) => return refuse("Not a number of type LONG"),
        },
        ConfigKind::Double if value.parse::<f64>().is_err() => return refuse("Not a number of type DOUBLE"),
        _ => None,
    };
    let list = || value.split(',').map(str::trim).filter(|item| !item.is_empty());
    match (valid, number) {
        (Constraint::Min(min), Some(number)) if number < min => refuse(&format!("Value must be at least {min}")),
        (Constraint::Range(min, _), Some(number)) if number < min => refuse(&format!("Value must be at least {min}")),
        (Constraint::Range(_, max), Some(number)) if number > max => {
            refuse(&format!("Value must be no more than {max}"))
        }
        (Constraint::Share, _) => match value.parse::<f64>() {
            Ok(share) if (0.0..=1.0).contains(&share) => Ok(()),
            Ok(share) => {
                let why = if share > 1.0 { "Value must be no more than 1" } else { "Value must be at least 0" };
                Err(format!("Invalid value {share:?} for configuration {name}: {why}"))
            }
            Err(_) => Ok(()),
        },
        (Constraint::OneOf(names), _) if !names.contains(&value) => {
            refuse(&format!("String must be one of: {}", names.join(", ")))
        }
        (Constraint::PerHost, _) if !list().all(is_host_with_number) => {
            refuse("Expected host:number, separated by commas")
        }
        (Constraint::ListOf(names), _) if !value.is_empty() => check_list(value, names).or_else(|why| refuse(&why)),
        (Constraint::Replicas, _) if value != "*" && !list().all(is_replica) => {
            refuse("Expected partition:broker, separated by commas, or *")
        }
        _ => Ok(()),
    }
}

/// Normalizes a value as Kafka does: it trims spaces, writes booleans and numbers in their usual form, and removes
/// duplicates from lists other than lists of replicas.
pub fn parsed_text(name: &str, kind: ConfigKind, value: &str) -> String {
    let value = value.trim();
    let whole = || value.parse::<i64>().ok().map(|number| number.to_string());
    match kind {
        ConfigKind::Boolean => value.to_ascii_lowercase(),
        ConfigKind::Int | ConfigKind::Short | ConfigKind::Long => whole().unwrap_or_else(|| value.to_owned()),
        ConfigKind::List => {
            let mut items: Vec<&str> = Vec::new();
            for item in value.split(',').map(str::trim) {
                if !items.contains(&item) || name.ends_with(".throttled.replicas") {
                    items.push(item);
                }
            }
            items.join(",")
        }
        _ => value.to_owned(),
    }
}

/// Describes the values that [`check_value`] accepts, for an error message.
pub fn allowed_values(kind: ConfigKind, valid: Constraint) -> String {
    let (min, max) = match kind {
        ConfigKind::Short => (i16::MIN.into(), i16::MAX.into()),
        ConfigKind::Int => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    };
    match (valid, kind) {
        (Constraint::OneOf(names), _) => format!("one of {}", names.join(", ")),
        (Constraint::ListOf(names), _) => format!("a list of {}, separated by commas", names.join(" and ")),
        (Constraint::PerHost, _) => "a list of HOST:NUMBER, separated by commas".to_owned(),
        (Constraint::Replicas, _) => "* or a list of PARTITION:BROKER, separated by commas".to_owned(),
        (Constraint::Share, _) => "a number from 0 to 1".to_owned(),
        (Constraint::Min(min), _) => format!("a whole number from {min} to {max}"),
        (Constraint::Range(min, max), _) => format!("a whole number from {min} to {max}"),
        (Constraint::Any, ConfigKind::Boolean) => "true or false".to_owned(),
        (Constraint::Any, ConfigKind::Double) => "a number".to_owned(),
        (Constraint::Any, ConfigKind::Short | ConfigKind::Int | ConfigKind::Long) => {
            format!("a whole number from {min} to {max}")
        }
        (Constraint::Any, _) => "text".to_owned(),
    }
}

/// Checks that each item is one of these names. Duplicates are allowed.
fn check_list(value: &str, names: &[&str]) -> Result<(), String> {
    match value.split(',').map(str::trim).find(|item| !names.contains(item)) {
        Some("") => Err("Values must not be empty".to_owned()),
        Some(_) => Err(format!("String must be one of: {}", names.join(", "))),
        None => Ok(()),
    }
}

fn is_replica(item: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    item.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}

fn is_host_with_number(item: &str) -> bool {
    let parts = item.rsplit_once(':');
    parts.is_some_and(|(host, number)| !host.trim().is_empty() && number.trim().parse::<u32>().is_ok())
}
