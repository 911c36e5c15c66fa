//! Adds an ordinary backup to a store.

use std::path::Path;

use tidemark_client::Client;
use tidemark_store::{Listing, SharedStore, require_conditions};

use super::{
    Recipients,
    folder::{Folder, PACKS, manifest_numbers},
    generations::parse_generation,
    repack::Repacking,
    split_points_url,
    writer::Writer,
};
use crate::{
    OperationError,
    backup::{
        Created, Progress,
        create::check_same_cluster,
        directory::{failed, make_private},
    },
    error::{Result, refused},
};

/// A retired backup stays for this long, so that a restore that has begun can end.
const RETIRED_MS: i64 = 24 * 3600 * 1000;

/// Makes a backup in format 2. It retires all but the newest `keep`, and deletes those that have been retired for a day.
///
/// # Errors
/// A request fails, the store has something else or overwrites objects, or another run has added a backup meanwhile.
pub async fn create_in_store(
    client: &Client,
    store: SharedStore,
    keep: usize,
    recipients: Recipients,
    progress: Progress<'_>,
) -> Result<Created> {
    // A caller without the permission leaves nothing behind.
    let exported = client.admin().export_metadata().await?;
    let (url, top) = (store.url(), store.list("").await?);
    check_content(&url, &top)?;
    let mut writer = Writer::open(Folder(store.clone()), manifest_numbers(&top), recipients, progress).await?;
    match &writer.last {
        Some(last) if last.manifest.is_recovery_point() => return Err(belongs_to_cluster(&url)),
        Some(last) => check_same_cluster(&url, &last.manifest, &exported)?,
        None if writer.folder.numbers().await? != writer.numbers => return Err(overtaken(&url)),
        // Nothing tells whose backups these are, or whether they are encrypted.
        None if !writer.numbers.is_empty() => {
            return Err(refused(format!("all manifests in {url} are damaged"), "delete them, or name a new directory"));
        }
        None => {}
    }
    require_conditions(&*store, client.environment().random()).await?;
    if let Some(path) = url.strip_prefix("file://").map(Path::new)
        && writer.recipients.is_empty()
    {
        std::fs::create_dir_all(path).and_then(|()| make_private(path)).map_err(|cause| failed(path, &cause))?;
    }
    // The store may be full. An error recurs below.
    prune(client, &mut writer).await;
    let mut draft = writer.draft();
    let uploading = async {
        writer.copy(client, &mut draft, progress).await?;
        writer.repack(client, &mut draft, Repacking { age_min: 1, bytes_max: u64::MAX }, progress).await
    };
    if let Err(error) = uploading.await {
        writer.discard().await;
        return Err(error);
    }
    if !writer.commit(&mut draft.manifest, keep).await? {
        return Err(overtaken(&url));
    }
    draft.notes.extend(prune(client, &mut writer).await);
    if draft.manifest.catalog.earlier.iter().any(|one| one.retired_ms == Some(draft.manifest.time_ms)) {
        draft.notes.push(
            "older backups are no longer listed; a run that comes a day or more later frees their space".to_owned(),
        );
    }
    Ok(Created::new(draft.manifest, draft.copied_bytes, draft.notes))
}

async fn prune(client: &Client, writer: &mut Writer) -> Option<String> {
    let due_ms = client.environment().now_ms() - RETIRED_MS;
    writer.prune(|one| one.retired_ms.is_some_and(|retired_ms| retired_ms <= due_ms), i64::MAX).await
}

fn overtaken(url: &str) -> OperationError {
    refused(
        format!("another run has added a backup to {url} meanwhile, so this one was given up"),
        "use that backup, or run the command again",
    )
}

fn belongs_to_cluster(url: &str) -> OperationError {
    refused(format!("{url} is where a cluster keeps its slices or recovery points"), "give backups a URL of their own")
}

fn check_content(url: &str, top: &Listing) -> Result {
    if split_points_url(url).1.is_some() || top.folders.iter().any(|name| parse_generation(name).is_some()) {
        return Err(belongs_to_cluster(url));
    }
    let mut names = top.objects.iter().map(|object| &object.name).chain(&top.folders);
    // An interrupted test of the store leaves a folder whose name begins with an underscore.
    match names.find(|name| ![PACKS, "lost+found"].contains(&name.as_str()) && !name.starts_with('_')) {
        Some(other) if manifest_numbers(top).is_empty() => Err(refused(
            format!("{url} has no backups, but other files such as {other}"),
            "name a new or empty directory",
        )),
        _ => Ok(()),
    }
}
