//! Configures a `gs://` store and finds its keys.

use std::{path::Path, sync::Arc};

use hyper::Method;
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use serde_json::Value;

use super::{
    backend::{Backend, Plain, no_retries},
    connector::Connector,
    key_service::{KeyService, bearer_lease, for_header, read_text},
    keys::{Keys, Lease},
    settings::{METADATA_SERVICE, Settings, given, invalid, no_keys, parse_url, require_https},
    target::{Provider, Target},
};
use crate::StoreError;

const EMULATOR: &str = "STORAGE_EMULATOR_HOST";
const ACCESS_TOKEN: &str = "GOOGLE_OAUTH_ACCESS_TOKEN";

type Found = Result<Keys<GcpCredential>, StoreError>;
type Leased = Result<Lease<GcpCredential>, StoreError>;

pub(super) fn backend(settings: &Settings<'_>, bucket: &str) -> Result<Backend, StoreError> {
    let connector = settings.connector(&[])?;
    let own_endpoint = given(settings.config.endpoint.as_deref());
    let endpoint;
    let keys = if let Some(host) = settings.variable(EMULATOR).filter(|_| own_endpoint.is_none()) {
        endpoint = if host.contains("://") { host } else { format!("http://{host}") };
        parse_url(EMULATOR, &endpoint)?;
        // As in Google's own libraries, an emulator gets no keys.
        Arc::new(Keys::fixed(EMULATOR, credential(String::new())))
    } else {
        endpoint = own_endpoint.unwrap_or_else(|| "https://storage.googleapis.com".to_owned());
        require_https("the endpoint", &endpoint)?;
        Arc::new(find_keys(settings, &connector)?)
    };
    let client = GoogleCloudStorageBuilder::new()
        .with_credentials(keys.clone())
        .with_bucket_name(bucket)
        .with_base_url(endpoint.trim_end_matches('/'))
        // A server without the batch API answers with 404, which would pass for an object that is already gone.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries())
        .with_http_connector(connector)
        .build()
        .map_err(invalid)?;
    let target = Target {
        provider: Provider::Google,
        bucket: bucket.to_owned(),
        region: None,
        endpoint,
        key_source: keys.source,
    };
    Ok(Backend { client: Arc::new(Plain(client)), keys, target })
}

fn credential(bearer: String) -> GcpCredential {
    GcpCredential { bearer }
}

fn find_keys(settings: &Settings<'_>, connector: &Connector) -> Found {
    if settings.chosen_source(&["instance"])?.is_some() {
        let host = settings.variable("GCE_METADATA_HOST").unwrap_or_else(|| "metadata.google.internal".to_owned());
        let url = format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token");
        parse_url("GCE_METADATA_HOST", &url).map_err(|_| invalid("GCE_METADATA_HOST must be HOST or HOST:PORT"))?;
        return Ok(Keys::leased(METADATA_SERVICE, KeyService::new(connector, url), ask_metadata_service));
    }
    if let Some(token) = settings.variable(ACCESS_TOKEN).filter(|_| !settings.has_key()) {
        return Ok(Keys::fixed(ACCESS_TOKEN, credential(for_header(ACCESS_TOKEN, &token)?)));
    }
    let named = settings.value(settings.config.key_file.as_deref(), &["GOOGLE_APPLICATION_CREDENTIALS"]);
    match named.or_else(|| file_of_gcloud(settings)) {
        Some(path) => of_file(&path, connector),
        None => Err(no_keys("set GOOGLE_APPLICATION_CREDENTIALS, run `gcloud auth application-default login`")),
    }
}

fn file_of_gcloud(settings: &Settings<'_>) -> Option<String> {
    let folder =
        settings.variable("CLOUDSDK_CONFIG").or_else(|| Some(settings.variable("HOME")? + "/.config/gcloud"))?;
    Some(folder + "/application_default_credentials.json").filter(|path| Path::new(path).exists())
}

/// The errors leave out what the parsers say, because that can repeat a secret.
fn of_file(path: &str, connector: &Connector) -> Found {
    if path.starts_with('{') {
        return Err(invalid("the name of the key file is JSON; put that into a file, and name the file"));
    }
    let text = read_text(path)?;
    let file: Value = serde_json::from_str(&text).unwrap_or_default();
    let damaged = || invalid(format!("{path} is not a complete key file of Google Cloud; download it again"));
    let field = |name: &str| given(file[name].as_str()).ok_or_else(damaged);
    match field("type")?.as_str() {
        "service_account" => {
            let builder = GoogleCloudStorageBuilder::new().with_bucket_name("unused").with_service_account_key(text);
            let client = builder.with_http_connector(connector.clone()).build().map_err(|_| damaged())?;
            Ok(Keys::provided("the service account's file", client.credentials().clone()))
        }
        "authorized_user" => {
            let url = file["token_uri"].as_str().unwrap_or("https://oauth2.googleapis.com/token");
            require_https("the key file's token_uri", url)?;
            let user = User {
                service: KeyService::new(connector, url.to_owned()),
                client_id: field("client_id")?,
                client_secret: field("client_secret")?,
                refresh_token: field("refresh_token")?,
            };
            Ok(Keys::leased("the login of gcloud", user, User::refresh))
        }
        other => Err(invalid(format!(
            "{path} has the type {other}, which Tidemark cannot use; name the key of a service account, or set {ACCESS_TOKEN}"
        ))),
    }
}

async fn ask_metadata_service(service: KeyService) -> Leased {
    bearer_lease(&service.ask(Method::GET, &[], &[("metadata-flavor", "Google")]).await?, credential)
}

#[derive(Clone)]
struct User {
    service: KeyService,
    client_id: String,
    client_secret: String,
    refresh_token: String,
}

impl User {
    async fn refresh(self) -> Leased {
        let form = [
            ("grant_type", "refresh_token"),
            ("refresh_token", &self.refresh_token),
            ("client_id", &self.client_id),
            ("client_secret", &self.client_secret),
        ];
        bearer_lease(&self.service.post_form(&form).await?, credential)
    }
}
