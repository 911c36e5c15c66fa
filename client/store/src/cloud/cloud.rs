//! The requests of a bucket, and their retries.

use std::{fmt, future::poll_fn, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{GetOptions, PutMode, list::PaginatedListOptions, path::Path};
use tidemark_system::Random;
use tokio::{task::block_in_place, time::Instant};

use super::{
    Provider, amazon, azure,
    backend::{Backend, SharedClient},
    google,
    settings::{Settings, Variables, is_plain},
};
use crate::{
    ErrorKind, Listing, Object, Page, Reply, Store, StoreConfig, StoreError,
    error::Action,
    limits::{check_name, check_size},
    store::list_all_pages,
    threads,
};

/// The longest pause before each retry. The caller decides what to do about a longer outage.
const PAUSES_MS: [u64; 3] = [50, 200, 800];
/// A request that has taken this long is not repeated.
const RETRIES_WITHIN: Duration = Duration::from_secs(20);
/// The digest of a larger body would hold up the other requests of its thread.
const INLINE_DIGEST_BYTES_MAX: usize = 1 << 20;

pub(crate) struct CloudStore {
    url: String,
    prefix: String,
    backend: Arc<Backend>,
}

impl fmt::Debug for CloudStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl CloudStore {
    /// `place` is the URL without its scheme.
    pub fn new(
        provider: Provider,
        place: &str,
        config: &StoreConfig,
        variables: Variables<'_>,
    ) -> Result<Self, StoreError> {
        let place = place.trim_end_matches('/');
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        check_name(Action::List, prefix)?;
        if prefix.contains('?') {
            return Err(StoreError::refused(
                "the URL takes no query; the region and the endpoint have settings of their own",
            ));
        }
        let scheme = provider.scheme();
        if !is_plain(bucket) {
            return Err(StoreError::refused(format!(
                "the name of a bucket must follow {scheme}://; the server's address and the keys have settings of their own"
            )));
        }
        let settings = Settings { config, variables };
        settings.check_scheme(scheme)?;
        let backend = match provider {
            Provider::Amazon => amazon::backend(&settings, bucket)?,
            Provider::Google => google::backend(&settings, bucket)?,
            Provider::Azure => azure::backend(&settings, bucket)?,
        };
        Ok(Self { url: format!("{scheme}://{place}"), prefix: prefix.to_owned(), backend: Arc::new(backend) })
    }

    async fn request<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send>(
        &self,
        action: Action,
        name: &str,
        send: impl Fn(SharedClient, Path) -> F + Send + Sync + 'static,
    ) -> Result<T, StoreError> {
        let backend = self.backend.clone();
        let path = check_name(action, name).and_then(|()| {
            Path::parse(format!("{}/{name}", self.prefix)).map_err(|error| StoreError::refused(error.to_string()))
        });
        let attempts = async move {
            let path = path?;
            let began = Instant::now();
            let mut pauses = PAUSES_MS.into_iter();
            loop {
                let result = backend.attempt(action, |client| send(client, path.clone())).await;
                let may_pass = result.as_ref().is_err_and(|error| error.kind == ErrorKind::Unavailable);
                let Some(pause_ms) = pauses.next().filter(|_| may_pass && began.elapsed() < RETRIES_WITHIN) else {
                    return result;
                };
                tokio::time::sleep(Duration::from_millis(Random::os().between(pause_ms / 2, pause_ms))).await;
            }
        };
        threads::run(attempts).await.map_err(|error| error.during(action, &self.url, name))
    }

    async fn write(&self, name: &str, body: Bytes, mode: PutMode) -> Result<(), StoreError> {
        check_size(body.len() as u64).map_err(|error| error.during(Action::Write, &self.url, name))?;
        self.request(Action::Write, name, move |client, path| put(client, path, body.clone(), mode.clone())).await
    }
}

async fn put(client: SharedClient, path: Path, body: Bytes, mode: PutMode) -> object_store::Result<()> {
    // The first poll computes the digest.
    let mut blocks = body.len() > INLINE_DIGEST_BYTES_MAX;
    let mut request = client.objects().put_opts(&path, body.into(), mode.into());
    let request = poll_fn(|context| {
        let mut poll = || request.as_mut().poll(context);
        if std::mem::take(&mut blocks) { block_in_place(poll) } else { poll() }
    });
    request.await.map(drop)
}

async fn get(client: SharedClient, path: Path, range: Option<Range<u64>>) -> object_store::Result<Bytes> {
    client.objects().get_opts(&path, GetOptions::new().with_range(range)).await?.bytes().await
}

async fn list(client: SharedClient, path: Path, page_token: Option<String>) -> object_store::Result<Page> {
    let prefix = (!path.as_ref().is_empty()).then(|| format!("{path}/"));
    let options = PaginatedListOptions { delimiter: Some("/".into()), page_token, ..Default::default() };
    let page = client.pages().list_paginated(prefix.as_deref(), options).await?;
    let (found, next) = (page.result, page.page_token.filter(|token| !token.is_empty()));
    // Web consoles mark a folder with an empty object of the folder's own name.
    let name = |entry: &Path| entry.filename().filter(|_| *entry != path).map(str::to_owned);
    let objects = found.objects.iter().filter_map(|object| {
        let written_ms = object.last_modified.timestamp_millis();
        Some(Object { name: name(&object.location)?, bytes: object.size, written_ms })
    });
    let folders = found.common_prefixes.iter().filter_map(name).collect();
    Ok(Page { listing: Listing { objects: objects.collect(), folders }.sorted(), next })
}

#[deny(clippy::missing_trait_methods)]
impl Store for CloudStore {
    fn url(&self) -> String {
        self.url.clone()
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        Box::pin(self.write(name, body, PutMode::Overwrite))
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        Box::pin(self.write(name, body, PutMode::Create))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        Box::pin(async move {
            // HTTP has no empty ranges, so the byte before such a range shows whether the object is long enough.
            let asked = range.as_ref().and_then(|range| Some(range.start.min(range.end.checked_sub(1)?)..range.end));
            let body = self.request(Action::Read, name, move |client, path| get(client, path, asked.clone())).await?;
            let Some(range) = range else { return Ok(body) };
            let bytes = range.end.checked_sub(range.start).filter(|bytes| *bytes <= body.len() as u64);
            let short = || StoreError::too_short(range.end).during(Action::Read, &self.url, name);
            Ok(body.slice(..bytes.ok_or_else(short)? as usize))
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        Box::pin(list_all_pages(self, folder))
    }

    fn list_page<'a>(&'a self, folder: &'a str, token: Option<String>) -> Reply<'a, Page> {
        Box::pin(self.request(Action::List, folder, move |client, path| list(client, path, token.clone())))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            match self.request(Action::Delete, name, |client, path| async move { client.delete(&path).await }).await {
                Err(error) if error.kind == ErrorKind::Missing => Ok(()),
                result => result,
            }
        })
    }
}
