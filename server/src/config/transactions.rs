//! Kafka's settings of transactions.

use super::{error::ConfigError, settings::Settings};
use crate::txn::TxnConfig;

/// Reads the settings of the transaction coordinator.
pub(super) fn config(settings: &Settings<'_>) -> Result<TxnConfig, ConfigError> {
    Ok(TxnConfig {
        timeout_max_ms: settings.value("transaction.max.timeout.ms")?,
        abort_interval_ms: settings.value("transaction.abort.timed.out.transaction.cleanup.interval.ms")?,
        id_expiration_ms: settings.value("transactional.id.expiration.ms")?,
        expiry_interval_ms: settings.value("transaction.remove.expired.transaction.cleanup.interval.ms")?,
        batch_bytes_max: settings.value("message.max.bytes")?,
        load_buffer_bytes: settings.value("transaction.state.log.load.buffer.size")?,
        commit_timeout_ms: settings.value("request.timeout.ms")?,
        ..TxnConfig::default()
    })
}
