//! The settings in the shapes that earlier releases gave to other programs. They are derived from the declarations.
#![allow(deprecated, reason = "this file defines the deprecated names")]

use super::{
    setting::BrokerSetting,
    table::{ALL_BROKER_SETTINGS, broker_setting},
};
use crate::metadata::topic_config::{ConfigKind, Constraint, check_value};

/// A setting's name, type, optional default, and whether it is dynamic.
#[deprecated = "use `BrokerSetting`"]
pub type BrokerKey = (&'static str, ConfigKind, Option<&'static str>, bool);

const fn is_own(place: usize) -> bool {
    matches!(ALL_BROKER_SETTINGS[place].name.as_bytes(), [b't', b'i', b'd', b'e', b'm', b'a', b'r', b'k', b'.', ..])
}

/// Fills an array with a value for each of Tidemark's or each of Kafka's settings, and returns the filled part.
macro_rules! listed {
    ($own:literal, $type:ty, |$setting:ident| $value:expr) => {{
        const FILLED: ([$type; ALL_BROKER_SETTINGS.len()], usize) = {
            let $setting = &ALL_BROKER_SETTINGS[0];
            let (mut all, mut count, mut place) = ([$value; ALL_BROKER_SETTINGS.len()], 0, 0);
            while place < ALL_BROKER_SETTINGS.len() {
                let $setting = &ALL_BROKER_SETTINGS[place];
                if is_own(place) == $own && $setting.is_listed {
                    all[count] = $value;
                    count += 1;
                }
                place += 1;
            }
            (all, count)
        };
        FILLED.0.split_at(FILLED.1).0
    }};
}

/// The settings of release 0.1.1. Their number is part of the type, so later ones cannot join them.
#[deprecated = "use `ALL_BROKER_SETTINGS`"]
pub static BROKER_SETTINGS: [BrokerSetting; 421] = {
    let (mut released, mut count, mut place) = ([ALL_BROKER_SETTINGS[0]; 421], 0, 0);
    while place < ALL_BROKER_SETTINGS.len() {
        if !ALL_BROKER_SETTINGS[place].is_added_later {
            assert!(count < released.len(), "the declaration of a new setting needs `.added_later()`");
            released[count] = ALL_BROKER_SETTINGS[place];
            count += 1;
        }
        place += 1;
    }
    released
};

/// The broker settings of Kafka 4.4.
#[deprecated = "use `ALL_BROKER_SETTINGS`"]
pub static BROKER_KEYS: &[BrokerKey] =
    listed!(false, BrokerKey, |setting| (setting.name, setting.kind, setting.default, setting.is_dynamic));

/// Tidemark's own settings with their defaults. A default that the broker computes is empty.
#[deprecated = "use `ALL_BROKER_SETTINGS`"]
pub const OWN_KEYS: &[(&str, &str)] = listed!(true, (&str, &str), |setting| (
    setting.name,
    match setting.default {
        Some(default) => default,
        None => "",
    }
));

/// Describes a broker setting, with a note if it has no effect in Tidemark.
#[deprecated = "use `BrokerSetting::description`"]
pub fn broker_doc(name: &str) -> Option<String> {
    broker_setting(name).map(|setting| setting.description())
}

/// The valid values of a broker setting.
#[deprecated = "use `BrokerSetting::valid`"]
pub fn broker_valid(name: &str) -> Constraint {
    broker_setting(name).map_or(Constraint::Any, |setting| setting.valid)
}

/// Checks a value against the key's type, and its form where it has one.
///
/// # Errors
/// As [`check_value`].
#[deprecated = "use `BrokerSetting::check`"]
pub fn check_broker_value((name, kind, ..): &BrokerKey, value: &str) -> Result<(), String> {
    check_value(name, *kind, broker_valid(name), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_split_the_declarations() {
        assert!(OWN_KEYS.contains(&("tidemark.http.listener", "127.0.0.1:8080")));
        assert!(OWN_KEYS.iter().all(|(name, _)| name.starts_with("tidemark.")));
        assert!(BROKER_KEYS.contains(&("num.partitions", ConfigKind::Int, Some("1"), false)));
        assert_eq!(BROKER_KEYS.len(), 350, "Kafka 4.4 lists so many settings");
    }
}
