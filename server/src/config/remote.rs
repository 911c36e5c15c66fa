//! Reads the settings of the store.

use std::time::Duration;

use tidemark_store::StoreConfig;

use super::{error::ConfigError, settings::Settings};
use crate::tiering::{DOWNLOAD_RATE, TOPIC_PATTERNS, TieringConfig, UPLOAD_RATE};

/// Returns the settings with which the broker reaches buckets. The URL is empty if it has no store for tiered topics.
pub(super) fn store(settings: &Settings<'_>) -> StoreConfig {
    let text =
        |key: &str| Some(settings.text(&format!("tidemark.remote.{key}")).to_owned()).filter(|text| !text.is_empty());
    StoreConfig {
        url: text("url").unwrap_or_default(),
        endpoint: text("endpoint"),
        region: text("region"),
        credentials: text("credentials"),
        access_key_id: text("access.key.id"),
        secret_access_key: text("secret.access.key"),
        ca_file: text("ca.file"),
        addressing: text("addressing"),
        sse: text("sse"),
        sse_kms_key_id: text("sse.kms.key.id"),
        checksum: text("checksum"),
        account: text("account"),
        key_file: text("key.file"),
    }
}

/// Returns `None` if the broker has no store.
pub(super) fn config(settings: &Settings<'_>) -> Result<Option<TieringConfig>, ConfigError> {
    let store = store(settings);
    if store.url.is_empty() {
        return Ok(None);
    }
    let recovery_ms: i64 = settings.value("tidemark.remote.recovery.ms")?;
    Ok(Some(TieringConfig {
        store,
        opened: None,
        topics: settings.text(TOPIC_PATTERNS).to_owned(),
        upload_ms: settings.value("tidemark.remote.upload.ms")?,
        cache_bytes: settings.value("tidemark.remote.cache.bytes")?,
        delete_delay: Duration::from_millis(settings.value("tidemark.remote.delete.delay.ms")?),
        recovery_interval: u64::try_from(recovery_ms).ok().map(Duration::from_millis),
        upload_rate: settings.value(UPLOAD_RATE)?,
        download_rate: settings.value(DOWNLOAD_RATE)?,
    }))
}
