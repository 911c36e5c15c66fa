//! The requests of an `s3://` store, and their retries.

use std::{fmt, future::poll_fn, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{
    GetOptions, ObjectStore, ObjectStoreExt, PutMode,
    aws::AmazonS3,
    list::{PaginatedListOptions, PaginatedListStore},
    path::Path,
};
use tidemark_system::Random;
use tokio::{task::block_in_place, time::Instant};

use super::{
    refusal::Target,
    settings::{Settings, Variables},
};
use crate::{
    ErrorKind, Listing, Object, Page, Reply, Store, StoreConfig, StoreError,
    error::Action,
    limits::{check_name, check_size},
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
    client: AmazonS3,
    target: Arc<Target>,
}

impl fmt::Debug for CloudStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl CloudStore {
    /// `place` is the URL without its scheme.
    pub fn new(place: &str, config: &StoreConfig, variables: Variables<'_>) -> Result<Self, StoreError> {
        let place = place.trim_end_matches('/');
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        check_name(Action::List, prefix)?;
        if prefix.contains('?') {
            return Err(StoreError::refused(
                "the URL takes no query; the region and the endpoint have settings of their own",
            ));
        }
        let (client, target) = Settings { config, variables }.client(bucket)?;
        Ok(Self { url: format!("s3://{place}"), prefix: prefix.to_owned(), client, target: Arc::new(target) })
    }

    async fn request<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send>(
        &self,
        action: Action,
        name: &str,
        send: impl Fn(AmazonS3, Path) -> F + Send + 'static,
    ) -> Result<T, StoreError> {
        let (client, target) = (self.client.clone(), self.target.clone());
        let path = check_name(action, name).and_then(|()| {
            Path::parse(format!("{}/{name}", self.prefix)).map_err(|error| StoreError::refused(error.to_string()))
        });
        let attempts = async move {
            let (path, began, mut pauses) = (path?, Instant::now(), PAUSES_MS.into_iter());
            loop {
                // The client caches the keys. Asking for them first keeps their errors apart from those of the bucket.
                let result = match client.credentials().get_credential().await {
                    Ok(_) => send(client.clone(), path.clone()).await.map_err(|error| target.explain(action, &error)),
                    Err(error) => Err(target.explain_keys(&error)),
                };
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

async fn put(client: AmazonS3, path: Path, body: Bytes, mode: PutMode) -> object_store::Result<()> {
    // The first poll computes the digest.
    let mut blocks = body.len() > INLINE_DIGEST_BYTES_MAX;
    let mut request = client.put_opts(&path, body.into(), mode.into());
    let request = poll_fn(|context| {
        let mut poll = || request.as_mut().poll(context);
        if std::mem::take(&mut blocks) { block_in_place(poll) } else { poll() }
    });
    request.await.map(drop)
}

async fn get(client: AmazonS3, path: Path, range: Option<Range<u64>>) -> object_store::Result<Bytes> {
    client.get_opts(&path, GetOptions::new().with_range(range)).await?.bytes().await
}

async fn list(client: AmazonS3, path: Path, page_token: Option<String>) -> object_store::Result<Page> {
    let prefix = (!path.as_ref().is_empty()).then(|| format!("{path}/"));
    let options = PaginatedListOptions { delimiter: Some("/".into()), page_token, ..Default::default() };
    let page = client.list_paginated(prefix.as_deref(), options).await?;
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
        Box::pin(async move {
            let Page { mut listing, mut next } = self.list_page(folder, None).await?;
            while next.is_some() {
                let page = self.list_page(folder, next).await?;
                listing.objects.extend(page.listing.objects);
                listing.folders.extend(page.listing.folders);
                next = page.next;
            }
            Ok(listing.sorted())
        })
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
