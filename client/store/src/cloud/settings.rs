//! Configures `object_store` from the settings and the `AWS_…` variables.
//!
//! That crate asks the machine's metadata service whenever it has no complete source of keys. So it never sees the
//! environment, and gets exactly one source from here.

use hyper::Uri;
use object_store::{
    RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum},
};
use tidemark_web::{Authorities, is_loopback};

use super::{connector::Connector, refusal::Target};
use crate::{StoreConfig, StoreError};

/// Returns the value of an environment variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) struct Settings<'a> {
    pub config: &'a StoreConfig,
    pub variables: Variables<'a>,
}

/// A value that was read from a file often ends with a line break.
fn given(value: Option<&str>) -> Option<String> {
    value.map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned)
}

fn is_plain(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// The error leaves the value out, because it may hold a login.
fn parse_url(what: &str, text: &str) -> Result<Uri, StoreError> {
    let is_valid = reqwest::Url::parse(text).is_ok() && !text.contains(['@', '?', '#']);
    let url = text.parse().ok().filter(|url: &Uri| is_valid && matches!(url.scheme_str(), Some("http" | "https")));
    url.ok_or_else(|| {
        StoreError::refused(format!("{what} must be a URL such as https://HOST:PORT, without a login or a query"))
    })
}

impl Settings<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        given((self.variables)(name).as_deref())
    }

    fn value(&self, setting: Option<&str>, variables: &[&str]) -> Option<String> {
        given(setting).or_else(|| variables.iter().find_map(|name| self.variable(name)))
    }

    fn url(&self, variable: &str) -> Result<Option<Uri>, StoreError> {
        self.variable(variable).map(|text| parse_url(variable, &text)).transpose()
    }

    pub fn client(&self, bucket: &str) -> Result<(AmazonS3, Target), StoreError> {
        if !is_plain(bucket) {
            return Err(StoreError::refused(
                "the name of a bucket must follow s3://; the server's address and the keys have settings of their own",
            ));
        }
        let region = self.value(self.config.region.as_deref(), &["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        if !is_plain(&region) {
            return Err(StoreError::refused(format!("`{region}` is not the name of a region, such as eu-central-1")));
        }
        let endpoint = self.value(self.config.endpoint.as_deref(), &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        parse_url("the endpoint", &endpoint)?;
        let ca_file = self.value(self.config.ca_file.as_deref(), &["AWS_CA_BUNDLE"]);
        let authorities = Authorities::new("the store's CA file", ca_file.as_deref())
            .map_err(|error| StoreError::refused(error.to_string()))?;
        let (builder, key_source) = self.keys()?;
        let metadata =
            self.url("AWS_EC2_METADATA_SERVICE_ENDPOINT")?.map(|url| url.to_string().trim_end_matches('/').to_owned());
        let client = with(builder, Key::MetadataEndpoint, metadata)
            .with_bucket_name(bucket)
            .with_region(&region)
            .with_endpoint(&endpoint)
            .with_checksum_algorithm(Checksum::SHA256)
            .with_config(Key::DisableBulkDelete, "true")
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(Connector(authorities))
            .build()
            .map_err(|error| StoreError::refused(error.to_string()))?;
        Ok((client, Target { bucket: bucket.to_owned(), region, endpoint, key_source }))
    }

    /// Returns a builder with a source of keys, and the name of that source.
    fn keys(&self) -> Result<(AmazonS3Builder, &'static str), StoreError> {
        let (id, secret) = (self.config.access_key_id.as_deref(), self.config.secret_access_key.as_deref());
        let is_in_settings = given(id).or(given(secret)).is_some();
        match given(self.config.credentials.as_deref()).as_deref() {
            None | Some("auto") => {}
            Some("instance") if is_in_settings => {
                return Err(StoreError::refused("the settings have both a key and credentials=instance; remove one"));
            }
            Some("instance") => return Ok((self.instance()?, "the machine's metadata service")),
            Some(_) => return Err(StoreError::refused("the setting for credentials must be `auto` or `instance`")),
        }
        // A session token belongs to the key in the variable beside it.
        let token = self.variable("AWS_SESSION_TOKEN").filter(|_| given(id).is_none());
        match (self.value(id, &["AWS_ACCESS_KEY_ID"]), self.value(secret, &["AWS_SECRET_ACCESS_KEY"])) {
            (Some(id), Some(secret)) => {
                if !token.iter().chain([&id]).all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
                    return Err(StoreError::refused(
                        "the key's id or the session token has a space or a special character; copy it again",
                    ));
                }
                let builder = AmazonS3Builder::new().with_access_key_id(id).with_secret_access_key(secret);
                let source = if is_in_settings { "the settings" } else { "the AWS_… variables" };
                Ok((with(builder, Key::Token, token), source))
            }
            (Some(_), None) => Err(StoreError::refused("the key has an id but no secret; set AWS_SECRET_ACCESS_KEY")),
            (None, Some(_)) => Err(StoreError::refused("the key has a secret but no id; set AWS_ACCESS_KEY_ID")),
            (None, None) => self.identity(),
        }
    }

    /// Finds the identity that Kubernetes or ECS has given to this container.
    fn identity(&self) -> Result<(AmazonS3Builder, &'static str), StoreError> {
        let builder = AmazonS3Builder::new();
        let required = |name| {
            self.variable(name)
                .ok_or_else(|| StoreError::refused(format!("the variables of an identity are incomplete; set {name}")))
        };
        if let Some(file) = self.variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
            let service = self.url("AWS_ENDPOINT_URL_STS")?;
            if service.as_ref().is_some_and(|url| url.scheme_str() == Some("http") && !is_loopback(url)) {
                return Err(StoreError::refused("AWS_ENDPOINT_URL_STS must use HTTPS, because it receives the token"));
            }
            let builder = builder
                .with_config(Key::WebIdentityTokenFile, file)
                .with_config(Key::RoleArn, required("AWS_ROLE_ARN")?);
            let builder = with(builder, Key::RoleSessionName, self.variable("AWS_ROLE_SESSION_NAME"));
            return Ok((with(builder, Key::StsEndpoint, service.map(|url| url.to_string())), "the web identity"));
        }
        if let Some(url) = self.url("AWS_CONTAINER_CREDENTIALS_FULL_URI")? {
            let file = required("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?;
            let builder = builder.with_config(Key::ContainerCredentialsFullUri, url.to_string());
            return Ok((builder.with_config(Key::ContainerAuthorizationTokenFile, file), "the pod identity"));
        }
        if let Some(path) = self.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").filter(|path| path.starts_with('/'))
        {
            return Ok((builder.with_config(Key::ContainerCredentialsRelativeUri, path), "the role of the ECS task"));
        }
        Err(StoreError::refused(
            "there are no keys; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or choose the machine's own role with --s3-credentials instance (in a broker, tidemark.remote.credentials=instance)",
        ))
    }

    fn instance(&self) -> Result<AmazonS3Builder, StoreError> {
        if self.variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Err(StoreError::refused(
                "AWS_EC2_METADATA_DISABLED forbids credentials=instance; remove one of them",
            ));
        }
        Ok(AmazonS3Builder::new())
    }
}

fn with(builder: AmazonS3Builder, key: Key, value: Option<String>) -> AmazonS3Builder {
    match value {
        Some(value) => builder.with_config(key, value),
        None => builder,
    }
}
