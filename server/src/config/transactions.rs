//! Kafka's settings of transactions.

use super::{error::ConfigError, groups::at_least_one, settings::Settings};
use crate::txn::TxnConfig;

/// Reads the settings of the transaction coordinator.
pub(super) fn config(settings: &Settings<'_>) -> Result<TxnConfig, ConfigError> {
    let default = TxnConfig::default();
    let every = |key: &str, default: u64| {
        let ms = at_least_one(settings, key, i32::try_from(default).unwrap_or(i32::MAX))?;
        Ok::<u64, ConfigError>(ms.unsigned_abs().into())
    };
    Ok(TxnConfig {
        timeout_max_ms: at_least_one(settings, "transaction.max.timeout.ms", default.timeout_max_ms)?,
        abort_interval_ms: every(
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            default.abort_interval_ms,
        )?,
        id_expiration_ms: at_least_one(
            settings,
            "transactional.id.expiration.ms",
            i32::try_from(default.id_expiration_ms).unwrap_or(i32::MAX),
        )?
        .into(),
        expiry_interval_ms: every(
            "transaction.remove.expired.transaction.cleanup.interval.ms",
            default.expiry_interval_ms,
        )?,
        batch_bytes_max: settings.kafka_value("message.max.bytes", None, default.batch_bytes_max)?,
        load_buffer_bytes: settings.kafka_value(
            "transaction.state.log.load.buffer.size",
            None,
            default.load_buffer_bytes,
        )?,
        commit_timeout_ms: settings.kafka_value("request.timeout.ms", None, default.commit_timeout_ms)?,
        shard_bytes_max: default.shard_bytes_max,
    })
}
