//! The sources of keys for an `s3://` store.
//!
//! The identities of pods do not use the providers of `object_store`, which send a token file with its line break.

use std::sync::Arc;

use hyper::Method;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use serde_json::Value;

use super::{
    backend::no_retries,
    connector::Connector,
    key_service::{KeyService, field, lacks, read_token, time_until},
    keys::{Keys, Lease},
    refusal::element,
    settings::{METADATA_SERVICE, Settings, given, invalid, no_keys, require_https},
};
use crate::StoreError;

type Found = Result<Keys<AwsCredential>, StoreError>;
type Leased = Result<Lease<AwsCredential>, StoreError>;

pub(super) fn find(settings: &Settings<'_>, connector: &Connector, region: &str) -> Found {
    if settings.chosen_source(&["instance"])?.is_some() {
        return of_instance(settings, connector);
    }
    let own_id = settings.config.access_key_id.as_deref();
    let id = settings.value(own_id, &["AWS_ACCESS_KEY_ID"]);
    let secret = settings.value(settings.config.secret_access_key.as_deref(), &["AWS_SECRET_ACCESS_KEY"]);
    // A session token belongs to the key in the variable beside it.
    let token = settings.variable("AWS_SESSION_TOKEN").filter(|_| given(own_id).is_none());
    match (id, secret) {
        (Some(key_id), Some(secret_key)) => {
            if !token.iter().chain([&key_id]).all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
                return Err(invalid(
                    "the key's id or the session token has a space or a special character; copy it again",
                ));
            }
            let source = if settings.has_key() { "the settings" } else { "the AWS_… variables" };
            Ok(Keys::fixed(source, AwsCredential { key_id, secret_key, token }))
        }
        (Some(_), None) => Err(invalid("the key has an id but no secret; set AWS_SECRET_ACCESS_KEY")),
        (None, Some(_)) => Err(invalid("the key has a secret but no id; set AWS_ACCESS_KEY_ID")),
        (None, None) => of_container(settings, connector, region),
    }
}

/// Finds the identity that Kubernetes or ECS has given to this container.
fn of_container(settings: &Settings<'_>, connector: &Connector, region: &str) -> Found {
    if let Some(file) = settings.variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
        let url =
            settings.url("AWS_ENDPOINT_URL_STS")?.unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com/"));
        require_https("AWS_ENDPOINT_URL_STS", &url)?;
        let identity = WebIdentity {
            service: KeyService::new(connector, url),
            file,
            role: settings.required("AWS_ROLE_ARN")?,
            session: settings.variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "WebIdentitySession".to_owned()),
        };
        return Ok(Keys::leased("the web identity", identity, WebIdentity::assume_role));
    }
    if let Some(url) = settings.url("AWS_CONTAINER_CREDENTIALS_FULL_URI")? {
        let file = settings.required("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?;
        let identity = PodIdentity { agent: KeyService::new(connector, url), file };
        return Ok(Keys::leased("the pod identity", identity, PodIdentity::ask_agent));
    }
    if let Some(path) = settings.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").filter(|path| path.starts_with('/'))
    {
        let builder = AmazonS3Builder::new().with_config(Key::ContainerCredentialsRelativeUri, path);
        return provided("the role of the ECS task", builder, connector);
    }
    Err(no_keys("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"))
}

fn of_instance(settings: &Settings<'_>, connector: &Connector) -> Found {
    if settings.is_set_to("AWS_EC2_METADATA_DISABLED", "true") {
        return Err(invalid("AWS_EC2_METADATA_DISABLED forbids credentials=instance; remove one of them"));
    }
    let mut builder = AmazonS3Builder::new();
    if let Some(url) = settings.url("AWS_EC2_METADATA_SERVICE_ENDPOINT")? {
        builder = builder.with_metadata_endpoint(url.trim_end_matches('/'));
    }
    provided(METADATA_SERVICE, builder, connector)
}

/// `object_store` hands out its providers only as a part of a client.
fn provided(source: &'static str, builder: AmazonS3Builder, connector: &Connector) -> Found {
    let builder = builder.with_bucket_name("unused").with_retry(no_retries()).with_http_connector(connector.clone());
    Ok(Keys::provided(source, builder.build().map_err(invalid)?.credentials().clone()))
}

#[derive(Clone)]
struct WebIdentity {
    service: KeyService,
    file: String,
    role: String,
    session: String,
}

impl WebIdentity {
    async fn assume_role(self) -> Leased {
        let token = read_token(self.file).await?;
        let query = [
            ("Version", "2011-06-15"),
            ("Action", "AssumeRoleWithWebIdentity"),
            ("RoleArn", &self.role),
            ("RoleSessionName", &self.session),
            ("WebIdentityToken", &token),
        ];
        let answer = self.service.ask(Method::POST, &query, &[]).await?;
        lease("SessionToken", |name| field(name, element(&answer, name)))
    }
}

#[derive(Clone)]
struct PodIdentity {
    agent: KeyService,
    file: String,
}

impl PodIdentity {
    async fn ask_agent(self) -> Leased {
        let token = read_token(self.file).await?;
        let answer = self.agent.ask(Method::GET, &[], &[("authorization", &token)]).await?;
        let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
        lease("Token", |name| field(name, answer[name].as_str()))
    }
}

fn lease(token_name: &str, field: impl Fn(&str) -> Result<String, StoreError>) -> Leased {
    let keys = AwsCredential {
        key_id: field("AccessKeyId")?,
        secret_key: field("SecretAccessKey")?,
        token: Some(field(token_name)?),
    };
    let expiry: jiff::Timestamp = field("Expiration")?.parse().map_err(|_| lacks("Expiration"))?;
    Ok(Lease { keys: Arc::new(keys), lifetime: time_until(expiry.as_second()) })
}
