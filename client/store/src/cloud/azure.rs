//! Configures an `az://` store from the settings and the `AZURE_…` variables. `azure_keys` finds its keys.

use std::{error::Error, sync::Arc};

use futures_util::future::BoxFuture;
use hyper::Request;
use object_store::{
    ObjectStore,
    azure::{AzureAuthorizer, MicrosoftAzure, MicrosoftAzureBuilder},
    client::{HttpClient, HttpRequestBody},
    list::PaginatedListStore,
    path::Path,
};
use reqwest::Url;

use super::{
    azure_keys::{self, ConnectionString},
    backend::{Backend, Client, no_retries},
    settings::{Settings, given, invalid, is_plain, parse_url},
    target::{Provider, Target},
};
use crate::StoreError;

pub(super) fn backend(settings: &Settings<'_>, container: &str) -> Result<Backend, StoreError> {
    let connection = ConnectionString::read(settings)?;
    let account = given(settings.config.account.as_deref()).or_else(|| connection.account());
    let account = settings.value(account.as_deref(), &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]);
    let account = account.filter(|name| is_plain(name)).ok_or_else(|| {
        invalid("it needs the name of a storage account; set AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING")
    })?;
    let endpoint = given(settings.config.endpoint.as_deref()).or_else(|| connection.endpoint(&account));
    let endpoint = settings.value(endpoint.as_deref(), &["AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_STORAGE_ENDPOINT"]);
    let endpoint = endpoint.unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
    let endpoint = endpoint.trim_end_matches('/').to_owned();
    parse_url("the endpoint", &endpoint)?;
    let connector = settings.connector(&[])?;
    let keys = Arc::new(azure_keys::find(settings, &connection, &connector, &endpoint)?);
    let blobs = MicrosoftAzureBuilder::new()
        .with_credentials(keys.clone())
        .with_account(&account)
        .with_container_name(container)
        .with_endpoint(endpoint.clone())
        .with_retry(no_retries())
        .with_http_connector(connector.clone())
        .build()
        .map_err(invalid)?;
    let url = format!("{endpoint}/{container}").parse().map_err(invalid)?;
    let client = Container { blobs, http: connector.client(), account, url };
    let target = Target {
        provider: Provider::Azure,
        bucket: container.to_owned(),
        region: None,
        endpoint,
        key_source: keys.source,
    };
    Ok(Backend { client: Arc::new(client), keys, target })
}

struct Container {
    blobs: MicrosoftAzure,
    http: HttpClient,
    account: String,
    url: Url,
}

fn failed(cause: impl Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: "Azure", source: Box::new(cause) }
}

impl Client for Container {
    fn objects(&self) -> &dyn ObjectStore {
        &self.blobs
    }

    fn pages(&self) -> &dyn PaginatedListStore {
        &self.blobs
    }

    /// `object_store` deletes only in batches, whose errors arrive inside a success, where `connector` does not see them.
    fn delete<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, object_store::Result<()>> {
        Box::pin(async move {
            let mut url = self.url.clone();
            url.path_segments_mut().map_err(|()| failed(invalid("the endpoint has no path")))?.extend(path.parts());
            let mut request = Request::delete(url.as_str()).body(HttpRequestBody::empty()).map_err(failed)?;
            let keys = self.blobs.credentials().get_credential().await?;
            AzureAuthorizer::new(&keys, &self.account).try_authorize(&mut request)?;
            self.http.execute(request).await.map(drop).map_err(failed)
        })
    }
}
