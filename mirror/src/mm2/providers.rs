//! Fills in the placeholders of an `mm2.properties`, and records what became of each key.

pub(super) use tidemark_properties::placeholders::read_file;
use tidemark_properties::placeholders::{Providers, UnusableProvider};

use super::properties::{KeyUse, Properties};
use crate::relay::pattern::Patterns;

/// Resolves all references. A reference to a provider that the file does not declare stays as it is, as in Kafka.
pub(super) fn resolve(properties: &mut Properties) {
    let get = |key: &str| {
        let found = properties.get(key)?;
        properties.mark(found, KeyUse::Used, "resolves ${provider:…} in values");
        Some(found.value.clone())
    };
    let (providers, unusable) = Providers::declared(get, |pattern, name| Ok(Patterns::parse(pattern)?.matches(name)));
    for UnusableProvider { key, advice, .. } in unusable {
        match properties.get(&key) {
            Some(class) => properties.mark(class, KeyUse::Unsupported, advice),
            None => properties.mark_missing(&key, advice),
        }
    }
    let references: Vec<_> = properties.iter().filter(|property| property.value.contains("${")).cloned().collect();
    for property in references {
        match providers.substitute(&property.value) {
            (value, None) => properties.set(&property.key, value),
            (_, Some(problem)) => properties.mark(&property, KeyUse::Invalid, &problem),
        }
    }
}
