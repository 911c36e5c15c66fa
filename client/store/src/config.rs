//! The settings of a store, and the choice of its kind by the URL.

use std::{fmt, sync::Arc};

use crate::{
    SharedStore, StoreError,
    cloud::{CloudStore, Provider},
    file::FileStore,
};

/// Where a store is, and how to log in. A field that is unset or empty comes from the variable that its comment names.
/// `docs/buckets.md` has the variables of `gs://` and `az://`. A `file://` store uses only the URL.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreConfig {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///PATH`.
    pub url: String,
    /// The URL of a server other than the cloud's own (`AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`).
    pub endpoint: Option<String>,
    /// The bucket's region (`AWS_REGION`, `AWS_DEFAULT_REGION`). The default is `us-east-1`.
    pub region: Option<String>,
    /// With `instance`, the keys come from the machine's metadata service. The default, `auto`, never asks it.
    pub credentials: Option<String>,
    /// The id of the key (`AWS_ACCESS_KEY_ID`).
    pub access_key_id: Option<String>,
    /// The secret of the key (`AWS_SECRET_ACCESS_KEY`), or for `az://` an account key or a SAS token.
    pub secret_access_key: Option<String>,
    /// A PEM file with the CAs to trust instead of those of the operating system (`AWS_CA_BUNDLE`).
    pub ca_file: Option<String>,
    /// With `virtual`, an S3 bucket is a part of the host name (`AWS_VIRTUAL_HOSTED_STYLE_REQUEST`). The default is `path`.
    pub addressing: Option<String>,
    /// The server-side encryption of S3: `AES256`, `aws:kms` or `aws:kms:dsse` (`AWS_SERVER_SIDE_ENCRYPTION`).
    pub sse: Option<String>,
    /// The KMS key of that encryption (`AWS_SSE_KMS_KEY_ID`).
    pub sse_kms_key_id: Option<String>,
    /// The checksum header of S3: `crc64nvme`, `none`, or by default `sha256` (`AWS_CHECKSUM_ALGORITHM`).
    pub checksum: Option<String>,
    /// The storage account of an `az://` store (`AZURE_STORAGE_ACCOUNT`).
    pub account: Option<String>,
    /// The JSON file with the key of a `gs://` store (`GOOGLE_APPLICATION_CREDENTIALS`).
    pub key_file: Option<String>,
}

impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreConfig")
            .field("url", &without_login(&self.url))
            .field("endpoint", &self.endpoint.as_deref().map(without_login))
            .field("region", &self.region)
            .field("credentials", &self.credentials)
            .field("access_key_id", &self.access_key_id)
            .field("secret_access_key", &self.secret_access_key.as_ref().map(|_| "[hidden]"))
            .field("ca_file", &self.ca_file)
            .field("addressing", &self.addressing)
            .field("sse", &self.sse)
            .field("sse_kms_key_id", &self.sse_kms_key_id)
            .field("checksum", &self.checksum)
            .field("account", &self.account)
            .field("key_file", &self.key_file)
            .finish()
    }
}

/// Hides the keys that somebody may have put into a URL.
fn without_login(url: &str) -> String {
    // A SAS token is a query.
    let url = url.split_once('?').filter(|(_, query)| !query.contains('@')).map_or(url, |(before, _)| before);
    match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, rest))) if scheme != "file" => format!("{scheme}://[hidden]@{rest}"),
        _ => url.to_owned(),
    }
}

/// Whether a text is a URL and not a path. This includes schemes that [`open`] refuses, so that `ftp://lake` does not
/// become a local directory.
pub fn is_url(text: &str) -> bool {
    // Libraries for paths turn the two slashes into one. The result must be refused, and not become a local folder.
    ["s3:/", "gs:/", "az:/", "file:/"].iter().any(|start| text.to_ascii_lowercase().starts_with(start))
        || text
            .split_once("://")
            .is_some_and(|(scheme, _)| !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

/// Checks the settings and returns their store. It reads the files of CAs and keys, but neither touches the store nor starts a thread.
///
/// # Errors
/// A setting is invalid, or a bucket has no source of keys.
pub fn open(config: &StoreConfig) -> Result<SharedStore, StoreError> {
    let (scheme, place) = config.url.split_once("://").unwrap_or_default();
    let store = match Provider::ALL.into_iter().find(|provider| provider.scheme() == scheme) {
        Some(provider) => CloudStore::new(provider, place, config, &|name| std::env::var(name).ok())
            .map(|store| Arc::new(store) as SharedStore),
        None if scheme == "file" => FileStore::new(place).map(|store| Arc::new(store) as SharedStore),
        None => Err(StoreError::refused(
            "the URL of a store must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH",
        )),
    };
    store.map_err(|error| StoreError::refused(format!("cannot use {}: {error}", without_login(&config.url))))
}
