//! Configures an `s3://` store from the settings and the `AWS_…` variables. `amazon_keys` finds its keys.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};

use super::{
    amazon_keys,
    backend::{Backend, Plain, no_retries},
    key_service::for_header,
    settings::{Settings, given, invalid, is_plain, parse_url},
    target::{Provider, Target},
};
use crate::{StoreConfig, StoreError};

/// What a reader with keys of its own needs to find an S3 server.
#[derive(Debug, Clone)]
pub struct S3Server {
    /// It is `None` for Amazon's own.
    pub endpoint: Option<String>,
    /// The region of the bucket.
    pub region: String,
    /// Whether the bucket is a part of the path, and not of the host name.
    pub has_bucket_in_path: bool,
}

impl S3Server {
    /// Takes the settings, or else the variables of this process.
    pub fn of(config: &StoreConfig) -> Self {
        Self::with(&Settings { config, variables: &|name| std::env::var(name).ok() })
    }

    fn with(settings: &Settings<'_>) -> Self {
        let region = settings.value(settings.config.region.as_deref(), &["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let endpoint =
            settings.value(settings.config.endpoint.as_deref(), &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let has_bucket_in_path = endpoint.as_ref().is_some_and(|url| virtual_host(settings, url, "bucket") == Ok(None));
        Self { endpoint, region: region.unwrap_or_else(|| "us-east-1".to_owned()), has_bucket_in_path }
    }
}

pub(super) fn backend(settings: &Settings<'_>, bucket: &str) -> Result<Backend, StoreError> {
    let S3Server { endpoint, region, .. } = S3Server::with(settings);
    if !is_plain(&region) {
        return Err(invalid(format!("`{region}` is not the name of a region, such as eu-central-1")));
    }
    let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    parse_url("the endpoint", &endpoint)?;
    let virtual_host = virtual_host(settings, &endpoint, bucket)?;
    let connector = settings.connector(&["AWS_CA_BUNDLE"])?;
    let keys = Arc::new(amazon_keys::find(settings, &connector, &region)?);
    let mut builder = AmazonS3Builder::new()
        .with_credentials(keys.clone())
        .with_bucket_name(bucket)
        .with_region(&region)
        .with_virtual_hosted_style_request(virtual_host.is_some())
        .with_endpoint(virtual_host.as_ref().unwrap_or(&endpoint))
        .with_config(Key::DisableBulkDelete, "true")
        .with_retry(no_retries())
        .with_http_connector(connector);
    if let Some(checksum) = checksum(settings)? {
        builder = builder.with_checksum_algorithm(checksum);
    }
    let client = with_encryption(builder, settings)?.build().map_err(invalid)?;
    let target = Target {
        provider: Provider::Amazon,
        bucket: bucket.to_owned(),
        region: Some(region),
        endpoint,
        key_source: keys.source,
    };
    Ok(Backend { client: Arc::new(Plain(client)), keys, target })
}

/// Returns the endpoint with the bucket in its host name, if that is wanted.
fn virtual_host(settings: &Settings<'_>, endpoint: &str, bucket: &str) -> Result<Option<String>, StoreError> {
    let endpoint = endpoint.trim_end_matches('/');
    let prefix = format!("://{bucket}.");
    match given(settings.config.addressing.as_deref()).as_deref() {
        Some("path") => return Ok(None),
        None if !settings.is_set_to("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true") => return Ok(None),
        // Other programs that read this variable expect the bucket in the endpoint.
        None if endpoint.contains(&prefix) => return Ok(Some(endpoint.to_owned())),
        None | Some("virtual") => {}
        Some(other) => return Err(invalid(format!("the addressing must be `path` or `virtual`, and not `{other}`"))),
    }
    let url = endpoint.replacen("://", &prefix, 1);
    match parse_url("the endpoint", &url) {
        Ok(_) => Ok(Some(url)),
        Err(_) => Err(invalid(format!(
            "{url} is no valid address; give the endpoint a host name, or use the addressing `path`"
        ))),
    }
}

fn checksum(settings: &Settings<'_>) -> Result<Option<Checksum>, StoreError> {
    match settings.value(settings.config.checksum.as_deref(), &["AWS_CHECKSUM_ALGORITHM"]) {
        None if settings.is_set_to("AWS_REQUEST_CHECKSUM_CALCULATION", "when_required") => Ok(None),
        None => Ok(Some(Checksum::SHA256)),
        Some(name) if name.eq_ignore_ascii_case("none") => Ok(None),
        Some(name) => {
            let unknown =
                |()| invalid(format!("the checksum must be `sha256`, `crc64nvme` or `none`, and not `{name}`"));
            name.parse().map(Some).map_err(unknown)
        }
    }
}

fn with_encryption(mut builder: AmazonS3Builder, settings: &Settings<'_>) -> Result<AmazonS3Builder, StoreError> {
    let kind = settings.value(settings.config.sse.as_deref(), &["AWS_SERVER_SIDE_ENCRYPTION"]);
    if let Some(key) = settings.value(settings.config.sse_kms_key_id.as_deref(), &["AWS_SSE_KMS_KEY_ID"]) {
        if kind.as_deref() == Some("AES256") {
            return Err(invalid("SSE with AES256 takes no KMS key; choose aws:kms, or remove the key"));
        }
        builder = builder.with_sse_kms_encryption(for_header("the id of the KMS key", &key)?);
    }
    match kind.as_deref() {
        None => Ok(builder),
        Some(kind @ ("AES256" | "aws:kms" | "aws:kms:dsse")) => {
            Ok(builder.with_config("aws_server_side_encryption".parse().map_err(invalid)?, kind))
        }
        Some(other) => Err(invalid(format!("SSE must be `AES256`, `aws:kms` or `aws:kms:dsse`, and not `{other}`"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StoreConfig;

    #[test]
    fn a_virtual_host_begins_with_the_bucket() {
        let config = StoreConfig { addressing: Some("virtual".into()), ..StoreConfig::default() };
        let host = |endpoint| virtual_host(&Settings { config: &config, variables: &|_| None }, endpoint, "lake");
        assert_eq!(host("https://lake.example:9000/").unwrap().unwrap(), "https://lake.lake.example:9000");
        assert!(host("http://127.0.0.1:9000").is_err());
        assert!(host("http://[::1]:9000").is_err());
    }
}
