//! Decides which broker settings may change at run time, and finds stored values that are not applied.

use tidemark_wire::broker::{BrokerProblem, kind};

use super::{
    controller::Controller,
    error::ControllerError::{self, InvalidRequest},
};
use crate::metadata::broker_config::{Effect, broker_setting};

/// Checks a change of a broker setting. A change is accepted only if it is applied or harmless to ignore.
pub(super) fn check(key: &str, value: &str) -> Result<(), ControllerError> {
    let refused =
        |advice: &str| Err(InvalidRequest(format!("Cannot update these configs dynamically: [{key}]. {advice}")));
    let Some(setting) = broker_setting(key).or_else(|| broker_setting(&key.to_lowercase())) else {
        if key.starts_with("tidemark.") || key.starts_with("listener.name.") {
            return refused("There is no such setting.");
        }
        // Kafka stores unknown keys, because they may belong to a plugin.
        tracing::warn!(key, "an unknown broker setting is stored and has no effect");
        return Ok(());
    };
    match (setting.unsafe_with(value), setting.effect) {
        _ if key != key.to_lowercase() => refused("Keys are in lower case."),
        (Some(advice), _) => refused(advice),
        _ if !setting.is_dynamic && key.ends_with("store.location") => refused(
            "Replace the content of the file instead, which the broker notices within a second, or change the setting \
             in the broker's file and restart it.",
        ),
        _ if !setting.is_dynamic => refused("Change the setting in the broker's file, and restart the broker."),
        (_, Effect::Applied) => setting.check(value).map_err(InvalidRequest),
        _ => {
            tracing::warn!(key, "a broker setting is stored and has no effect");
            setting.check(value).map_err(InvalidRequest)
        }
    }
}

impl Controller {
    /// Returns a problem for each run-time value of this broker that is stored but that nothing applies.
    pub fn setting_problems(&self) -> Vec<BrokerProblem> {
        let (image, own) = (self.image.load(), self.config.node_id);
        let owners = [(own, format!("--entity-name {own}")), (-1, "--entity-default".to_owned())];
        let mut problems = Vec::new();
        for (id, entity) in owners {
            for (key, value) in image.broker_configs(id).into_iter().flatten() {
                let Some(setting) = broker_setting(key) else {
                    let message = format!("{key} was set at run time, but it is unknown and has no effect");
                    problems.push(BrokerProblem { kind: kind::IGNORED_SETTING.to_owned(), message });
                    continue;
                };
                let is_lost = setting.effect == Effect::Applied && !setting.is_dynamic && !self.is_in_file(key, value);
                if is_lost || setting.unsafe_with(value).is_some() {
                    let message = format!(
                        "{key} was changed at run time, but that value is not applied. Set it in the broker's file if \
                         you need it, and remove it with `kafka-configs --alter --entity-type brokers {entity} \
                         --delete-config {key}`."
                    );
                    problems.push(BrokerProblem { kind: kind::UNSAFE_SETTING.to_owned(), message });
                }
            }
        }
        problems
    }

    /// Returns whether this broker's file gives a key this value, with or without the prefix of a listener.
    pub fn is_in_file(&self, key: &str, value: &str) -> bool {
        let fixed = &self.config.broker_defaults.fixed;
        let in_file = fixed.get(key).or_else(|| fixed.get(broker_setting(key)?.name));
        in_file.is_some_and(|own| own.trim() == value.trim())
    }
}
