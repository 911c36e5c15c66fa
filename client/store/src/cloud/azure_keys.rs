//! The sources of keys for an `az://` store.

use hyper::Method;
use object_store::azure::{AzureAccessKey, AzureCredential, MicrosoftAzureBuilder, split_sas};

use super::{
    connector::Connector,
    key_service::{KeyService, bearer_lease, read_token},
    keys::{Keys, Lease},
    settings::{METADATA_SERVICE, Settings, given, invalid, no_keys, require_https},
};
use crate::StoreError;

const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
const VARIABLES: &str = "the AZURE_… variables";

type Found = Result<Keys<AzureCredential>, StoreError>;
type Leased = Result<Lease<AzureCredential>, StoreError>;

/// The pairs `NAME=VALUE;…` that Azure's portal shows for an account. It is empty if there is none.
pub(super) struct ConnectionString(String);

impl ConnectionString {
    /// Passes over the string of another account than the settings name.
    pub fn read(settings: &Settings<'_>) -> Result<Self, StoreError> {
        let own = Self(settings.variable(CONNECTION_STRING).unwrap_or_default());
        if !own.0.is_empty() && own.account().is_none() {
            return Err(invalid(format!(
                "{CONNECTION_STRING} has neither AccountName nor BlobEndpoint; use the full string"
            )));
        }
        let is_other = given(settings.config.account.as_deref()).is_some_and(|account| Some(account) != own.account());
        Ok(if is_other { Self(String::new()) } else { own })
    }

    fn get(&self, name: &str) -> Option<String> {
        let mut pairs = self.0.split(';').filter_map(|pair| pair.split_once('='));
        given(pairs.find(|(own, _)| own.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value))
    }

    /// A string with a SAS token names the account only in its endpoint.
    pub fn account(&self) -> Option<String> {
        self.get("AccountName")
            .or_else(|| given(self.get("BlobEndpoint")?.split_once("://")?.1.split(['.', ':', '/']).next()))
    }

    pub fn endpoint(&self, account: &str) -> Option<String> {
        self.get("BlobEndpoint").or_else(|| Some(format!("https://{account}.blob.{}", self.get("EndpointSuffix")?)))
    }
}

pub(super) fn find(
    settings: &Settings<'_>,
    connection: &ConnectionString,
    connector: &Connector,
    endpoint: &str,
) -> Found {
    let chosen = settings.chosen_source(&["instance", "cli"])?;
    if chosen.is_none()
        && let Some(keys) = fixed(settings, connection)
    {
        return keys;
    }
    let keys = match chosen.as_deref() {
        Some("instance") => of_instance(settings, connector)?,
        Some(_) => of_cli(connector)?,
        None => of_application(settings, connector)?,
    };
    require_https("the endpoint", endpoint)?;
    Ok(keys)
}

fn fixed(settings: &Settings<'_>, connection: &ConnectionString) -> Option<Found> {
    let candidates = [
        ("the settings", given(settings.config.secret_access_key.as_deref())),
        (CONNECTION_STRING, connection.get("AccountKey").or_else(|| connection.get("SharedAccessSignature"))),
        (
            VARIABLES,
            settings.value(None, &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_TOKEN"]),
        ),
    ];
    let (source, secret) = candidates.into_iter().find_map(|(source, secret)| Some((source, secret?)))?;
    // An account key is Base64, and a SAS token is a query with several parameters.
    let keys = if secret.contains('&') {
        split_sas(&secret).ok().map(AzureCredential::SASToken)
    } else {
        AzureAccessKey::try_new(&secret).ok().map(AzureCredential::AccessKey)
    };
    let damaged = || invalid(format!("the key from {source} is neither an account key nor a SAS token; copy it again"));
    Some(keys.map(|keys| Keys::fixed(source, keys)).ok_or_else(damaged))
}

fn of_cli(connector: &Connector) -> Found {
    let builder = MicrosoftAzureBuilder::new().with_account("unused").with_container_name("unused");
    let client = builder.with_use_azure_cli(true).with_http_connector(connector.clone()).build().map_err(invalid)?;
    Ok(Keys::provided("the login of az", client.credentials().clone()))
}

#[derive(Clone)]
enum Proof {
    Secret(String),
    TokenFile(String),
}

/// An application of Microsoft Entra ID.
#[derive(Clone)]
struct Application {
    service: KeyService,
    client_id: String,
    proof: Proof,
}

fn of_application(settings: &Settings<'_>, connector: &Connector) -> Found {
    let secret = settings.variable("AZURE_CLIENT_SECRET").map(Proof::Secret);
    let source = if secret.is_some() { "the service principal" } else { "the workload identity" };
    let proof = secret.or_else(|| settings.variable("AZURE_FEDERATED_TOKEN_FILE").map(Proof::TokenFile));
    let proof = proof.ok_or_else(|| {
        no_keys("set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, use `az login` with --store-credentials cli")
    })?;
    let host = settings.variable("AZURE_AUTHORITY_HOST").unwrap_or_else(|| "login.microsoftonline.com".to_owned());
    let scheme = if host.contains("://") { "" } else { "https://" };
    let url =
        format!("{scheme}{}/{}/oauth2/v2.0/token", host.trim_end_matches('/'), settings.required("AZURE_TENANT_ID")?);
    require_https("AZURE_AUTHORITY_HOST with AZURE_TENANT_ID", &url)?;
    let client_id = settings.required("AZURE_CLIENT_ID")?;
    Ok(Keys::leased(
        source,
        Application { service: KeyService::new(connector, url), client_id, proof },
        Application::log_in,
    ))
}

impl Application {
    async fn log_in(self) -> Leased {
        let token;
        let mut form = vec![
            ("grant_type", "client_credentials"),
            ("scope", "https://storage.azure.com/.default"),
            ("client_id", &self.client_id),
        ];
        match &self.proof {
            Proof::Secret(secret) => form.push(("client_secret", secret)),
            Proof::TokenFile(path) => {
                token = read_token(path.clone()).await?;
                form.push(("client_assertion", &token));
                form.push(("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"));
            }
        }
        bearer_lease(&self.service.post_form(&form).await?, AzureCredential::BearerToken)
    }
}

/// Uses the managed identity of a virtual machine, or that of an app with `IDENTITY_ENDPOINT`.
fn of_instance(settings: &Settings<'_>, connector: &Connector) -> Found {
    let url = settings.url("IDENTITY_ENDPOINT")?;
    let url = url.unwrap_or_else(|| "http://169.254.169.254/metadata/identity/oauth2/token".to_owned());
    let identity = ManagedIdentity {
        service: KeyService::new(connector, url),
        client_id: settings.variable("AZURE_CLIENT_ID"),
        header: settings.variable("IDENTITY_HEADER"),
    };
    Ok(Keys::leased(METADATA_SERVICE, identity, ManagedIdentity::ask))
}

#[derive(Clone)]
struct ManagedIdentity {
    service: KeyService,
    client_id: Option<String>,
    header: Option<String>,
}

impl ManagedIdentity {
    async fn ask(self) -> Leased {
        let mut query = vec![("api-version", "2019-08-01"), ("resource", "https://storage.azure.com")];
        query.extend(self.client_id.as_deref().map(|id| ("client_id", id)));
        let mut headers = vec![("metadata", "true")];
        headers.extend(self.header.as_deref().map(|value| ("x-identity-header", value)));
        bearer_lease(&self.service.ask(Method::GET, &query, &headers).await?, AzureCredential::BearerToken)
    }
}
