//! The broker's log levels by target. Clients change them as with Kafka's `RuntimeLoggerManager`, and a restart resets
//! them. The program sets up the log output.

use std::{
    collections::{BTreeMap, HashSet},
    fmt,
};

use kafka_protocol::{error::ResponseError, messages::incremental_alter_configs_request::AlterConfigsResource};
use tidemark_system::Mutex;
use tracing::level_filters::LevelFilter;

use super::{config_entry::ConfigEntry, resource::ResourceError};
use crate::metadata::topic_config::ValueSource;

/// The logger for all targets without their own level.
pub const ROOT: &str = "root";

/// Kafka's levels. No event is more severe than an error, so FATAL disables logging.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("TRACE", LevelFilter::TRACE),
    ("DEBUG", LevelFilter::DEBUG),
    ("INFO", LevelFilter::INFO),
    ("WARN", LevelFilter::WARN),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
];

/// The known targets. A level applies to all targets that start with its name.
const NAMES: &[&str] = &[
    crate::auth::audit::TARGET,
    "openraft",
    ROOT,
    "tidemark",
    "tidemark_bridge_http",
    "tidemark_client",
    "tidemark_mirror",
    "tidemark_server",
    "tidemark_server::api",
    "tidemark_server::auth",
    "tidemark_server::config",
    "tidemark_server::controller",
    "tidemark_server::coordinator",
    "tidemark_server::group",
    "tidemark_server::journal",
    "tidemark_server::liveness",
    "tidemark_server::log",
    "tidemark_server::metadata",
    "tidemark_server::metrics",
    "tidemark_server::net",
    "tidemark_server::node",
    "tidemark_server::os",
    "tidemark_server::partition",
    "tidemark_server::quota",
    "tidemark_server::raft",
    "tidemark_server::remote",
    "tidemark_server::tasks",
    "tidemark_server::tiering",
    "tidemark_server::transport",
    "tidemark_server::txn",
];

/// The levels by target, including [`ROOT`].
pub type Levels = BTreeMap<String, LevelFilter>;

/// Applies levels to the log output.
type ApplyLevels = dyn Fn(&Levels) + Send + Sync;

/// The current log levels.
pub struct Loggers {
    levels: Mutex<Levels>,
    show: Box<ApplyLevels>,
}

impl Default for Loggers {
    fn default() -> Self {
        Self::new(Levels::new(), |_| {})
    }
}

impl fmt::Debug for Loggers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Loggers").field("levels", &self.levels).finish_non_exhaustive()
    }
}

impl Loggers {
    /// Takes the initial levels and a callback that applies new ones.
    pub fn new(levels: Levels, show: impl Fn(&Levels) + Send + Sync + 'static) -> Self {
        Self { levels: Mutex::new(levels), show: Box::new(show) }
    }

    /// Every logger with its effective level.
    pub(super) fn entries(&self) -> Vec<ConfigEntry<'static>> {
        let levels = self.levels.lock();
        let others = levels.keys().filter(|name| !NAMES.contains(&name.as_str())).cloned();
        let names = NAMES.iter().map(|name| (*name).to_owned()).chain(others);
        // Kafka's tool does not accept `::` in a name.
        let entry =
            |name: String| ConfigEntry::of_logger(level_name(in_force(&levels, &name)), name.replace("::", "."));
        names.map(entry).collect()
    }

    /// Changes the requested levels atomically.
    pub(super) fn alter(&self, requested: &AlterConfigsResource, validate_only: bool) -> Result<(), ResourceError> {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let mut levels = self.levels.lock();
        let (mut after, mut seen) = (levels.clone(), HashSet::new());
        for change in &requested.configs {
            let name = &change.name.replace('.', "::");
            if !seen.insert(name.clone()) {
                return refuse("Error due to duplicate config keys".into());
            }
            if change.config_operation != DELETE && change.value.is_none() {
                return refuse(format!("Null value not supported for : {name}"));
            }
            if !matches!(change.config_operation, SET | DELETE) {
                return refuse("The level of a logger can be set or deleted, and nothing else.".into());
            }
            if !NAMES.contains(&name.as_str()) && !levels.contains_key(name) {
                let known = NAMES.join(", ").replace("::", ".");
                return invalid(format!("Logger {} does not exist! There are: {known}", change.name));
            }
            let value = change.value.as_deref().filter(|_| change.config_operation == SET);
            match (value, LEVELS.iter().find(|(level, _)| Some(*level) == value)) {
                (None, _) if name == ROOT => return refuse(format!("The level of {ROOT} can be set, not deleted.")),
                (None, _) => drop(after.remove(name)),
                (Some(_), Some((_, level))) => drop(after.insert(name.clone(), *level)),
                (Some(value), None) => {
                    let known = LEVELS.map(|(level, _)| level).join(", ");
                    return invalid(format!("{value} is not a valid level for {name}. Use one of: {known}"));
                }
            }
        }
        if !validate_only && after != *levels {
            (self.show)(&after);
            *levels = after;
        }
        Ok(())
    }
}

fn refuse(message: String) -> Result<(), ResourceError> {
    Err(ResourceError { code: ResponseError::InvalidRequest.code(), message })
}

fn invalid(message: String) -> Result<(), ResourceError> {
    Err(ResourceError { code: ResponseError::InvalidConfig.code(), message })
}

/// The level of the longest name that a target begins with.
fn in_force(levels: &Levels, target: &str) -> LevelFilter {
    let of_names = levels.iter().filter(|(name, _)| target.starts_with(name.as_str()));
    let longest = of_names.max_by_key(|(name, _)| name.len()).or_else(|| levels.get_key_value(ROOT));
    longest.map_or(LevelFilter::OFF, |(_, level)| *level)
}

fn level_name(level: LevelFilter) -> &'static str {
    LEVELS.iter().find(|(_, known)| *known == level).map_or("FATAL", |(name, _)| name)
}

impl ConfigEntry<'static> {
    fn of_logger(level: &str, name: String) -> Self {
        Self {
            name: name.into(),
            value: Some(level.to_owned()),
            source: ValueSource::Logger,
            read_only: false,
            sensitive: false,
            synonyms: Vec::new(),
            kind: None,
            doc: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIBS: [&str; 3] = [
        include_str!("../lib.rs"),
        include_str!("../../storage/src/lib.rs"),
        include_str!("../../coordinators/src/lib.rs"),
    ];
    const HIDDEN: [&str; 3] = ["fixtures", "queue", "set_aside"];

    #[test]
    fn every_module_has_a_logger() {
        for line in LIBS.iter().flat_map(|lib| lib.lines()) {
            let Some(module) = line.strip_prefix("pub mod ").and_then(|rest| rest.strip_suffix(';')) else { continue };
            let name = format!("tidemark_server::{module}");
            assert!(NAMES.contains(&name.as_str()) || HIDDEN.contains(&module), "add {name}");
        }
    }

    #[test]
    fn the_longest_name_counts() {
        let levels =
            [(ROOT, LevelFilter::INFO), ("tidemark", LevelFilter::WARN), ("tidemark_server", LevelFilter::OFF)];
        let levels = levels.map(|(name, level)| (name.to_owned(), level)).into();
        let found = ["openraft", "tidemark_client", "tidemark_server::net"].map(|name| in_force(&levels, name));
        assert_eq!(found, [LevelFilter::INFO, LevelFilter::WARN, LevelFilter::OFF]);
    }
}
