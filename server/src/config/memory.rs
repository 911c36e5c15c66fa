//! Reads the limit of the memory, from which the sizes follow that nobody has set.

use tidemark_system::memory::{Limit, Pool};

use super::{Config, error::ConfigError, settings::Settings};
use crate::os::memory;

pub(super) const LIMIT: &str = "tidemark.memory.bytes";

/// The settings whose default is the share of a pool.
pub(super) const POOLS: [(&str, Pool); 4] = [
    ("tidemark.request.memory.bytes", Pool::Requests),
    ("log.cleaner.dedupe.buffer.size", Pool::Keys),
    ("tidemark.mqtt.sessions.bytes.max", Pool::Sessions),
    ("tidemark.mqtt.retained.bytes.max", Pool::Retained),
];

impl Config {
    /// Returns `tidemark.memory.bytes`.
    pub(crate) fn memory(&self) -> Limit {
        let bytes = self.controller.broker_defaults.in_force.get(LIMIT).and_then(|bytes| bytes.parse().ok());
        Limit(bytes.unwrap_or_else(memory::total_bytes))
    }
}

impl Settings<'_> {
    /// Returns `tidemark.memory.bytes`.
    ///
    /// # Errors
    /// The value is invalid.
    #[doc(hidden)]
    pub fn memory(&self) -> Result<Limit, ConfigError> {
        Ok(Limit(self.if_set(LIMIT)?.unwrap_or_else(memory::total_bytes)))
    }

    /// Like [`Self::value`], for a number of bytes whose default may follow the memory.
    ///
    /// # Errors
    /// The value is invalid.
    #[doc(hidden)]
    pub fn bytes(&self, key: &str) -> Result<usize, ConfigError> {
        match POOLS.iter().find(|(own, _)| *own == key) {
            Some((_, pool)) if self.first(&[key]).is_none() => Ok(self.memory()?.share(*pool)),
            _ => self.value(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pools_that_nobody_has_set_follow_the_limit() {
        let mib = |limit_mib: u64| {
            let set = [(LIMIT, limit_mib << 20), ("tidemark.mqtt.sessions.bytes.max", 100 << 20)];
            let properties = set.map(|(key, value)| (key.to_owned(), value.to_string())).into();
            let in_force = Config::resolve(&properties).unwrap().controller.broker_defaults.in_force;
            POOLS.map(|(key, _)| in_force[key].parse::<u64>().unwrap() >> 20)
        };
        assert_eq!([32, 256, 8192].map(mib), [[16, 2, 100, 4], [64, 16, 100, 32], [2048, 128, 100, 64]]);
        assert!(Config::resolve(&[(LIMIT.to_owned(), "256".to_owned())].into()).is_err());
    }
}
