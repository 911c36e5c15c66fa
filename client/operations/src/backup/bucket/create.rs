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
        CreateOptions, Created, Expiry, Manifest, Progress,
        create::check_same_cluster,
        directory::{failed, make_private},
        retry::patiently,
        snapshot::snapshot,
    },
    error::{Result, refused},
};

/// A retired backup stays for this long, so that a restore that has begun can end.
const RETIRED_MS: i64 = 24 * 3600 * 1000;

/// Makes a backup in format 2. It retires all but the newest `keep`, and deletes those that have been retired for a day.
///
/// # Errors
/// A request fails, the store has something else or overwrites objects, or another run has added a backup meanwhile.
/// If a broker cannot read some records, the backup is stored without them, and the result is an error too.
pub async fn create_in_store(
    client: &Client,
    store: SharedStore,
    keep: usize,
    recipients: Recipients,
    progress: Progress<'_>,
) -> Result<Created> {
    let options = CreateOptions { keep, progress, ..CreateOptions::default() };
    create_in_store_with(client, store, recipients, options).await?.require_complete()
}

/// Says what a backup with `keep` would retire if it could read all records. It writes nothing.
pub async fn plan_in_store(client: &Client, store: SharedStore, recipients: Recipients, keep: usize) -> Result<Expiry> {
    let writer = open(client, &store, recipients, &|_, _| ()).await?;
    let mut next = patiently(|| snapshot(client)).await?;
    writer.add_history(&mut next);
    retire(&writer.folder, &mut next, keep).await
}

/// Opens the folder if it is one for the backups of this cluster.
async fn open(client: &Client, store: &SharedStore, recipients: Recipients, progress: Progress<'_>) -> Result<Writer> {
    // A caller without the permission leaves nothing behind.
    let exported = client.admin().export_metadata().await?;
    let url = store.url();
    let top = store.list("").await?;
    check_content(&url, &top)?;
    let writer = Writer::open(Folder(store.clone()), manifest_numbers(&top), recipients, progress).await?;
    match &writer.last {
        Some(last) if last.manifest.is_recovery_point() => return Err(belongs_to_cluster(&url)),
        Some(last) => check_same_cluster(client, &url, &last.manifest, &exported).await?,
        None if writer.folder.numbers().await? != writer.numbers => return Err(overtaken(&url)),
        // Nothing tells whose backups these are, or whether they are encrypted.
        None if !writer.numbers.is_empty() => {
            return Err(refused(format!("all manifests in {url} are damaged"), "delete them, or name a new directory"));
        }
        None => {}
    }
    Ok(writer)
}

/// Makes a backup in format 2, which may be incomplete. A run that fails leaves its packs to the next one.
pub async fn create_in_store_with(
    client: &Client,
    store: SharedStore,
    recipients: Recipients,
    options: CreateOptions<'_>,
) -> Result<Created> {
    let url = store.url();
    let mut writer = open(client, &store, recipients, options.progress).await?;
    require_conditions(&*store, client.environment().random()).await?;
    if let Some(path) = url.strip_prefix("file://").map(Path::new)
        && writer.recipients.is_empty()
    {
        std::fs::create_dir_all(path).and_then(|()| make_private(path)).map_err(|cause| failed(path, &cause))?;
    }
    // The store may be full. An error recurs below.
    prune(client, &mut writer).await;
    let mut draft = writer.draft();
    writer.resume(&mut draft, options.progress).await?;
    writer.copy(client, &mut draft, options).await?;
    writer.repack(client, &mut draft, Repacking { age_min: 1, bytes_max: u64::MAX }, options).await?;
    writer.add_history(&mut draft.manifest);
    let expiry = retire(&writer.folder, &mut draft.manifest, options.keep).await?;
    check_uploads(&writer, &draft.manifest).await?;
    if !writer.commit(&mut draft.manifest).await? {
        // The receipts let a later run do this if it fails.
        let _ = give_up(client, writer).await;
        return Err(overtaken(&url));
    }
    draft.notes.extend(prune(client, &mut writer).await);
    writer.delete_receipts().await;
    draft.notes.extend(writer.warn_of_unknown());
    draft.notes.extend(expiry.sentences("deletes"));
    if !expiry.retired.is_empty() {
        draft.notes.push(
            "older backups are no longer listed; a run that comes a day or more later frees their space".to_owned(),
        );
    }
    Ok(Created::new(draft.manifest, draft.copied_bytes, draft.notes))
}

/// Marks the backups that `keep` retires in the next manifest.
async fn retire(folder: &Folder, next: &mut Manifest, keep: usize) -> Result<Expiry> {
    let listed =
        Vec::from_iter(next.catalog.earlier.iter().filter(|one| one.retired_ms.is_none()).map(|one| one.number));
    let mut expiry = Expiry::new(keep.max(1));
    if listed.len() < keep {
        return Ok(expiry);
    }
    expiry.add(next);
    for number in listed.into_iter().rev() {
        match folder.manifest_unless_archived(number).await? {
            Some(found) => expiry.add(&found.manifest),
            None => expiry.add_unread(number),
        }
    }
    for one in next.catalog.earlier.iter_mut().filter(|one| expiry.retired.contains(&one.number)) {
        one.retired_ms = Some(next.time_ms);
    }
    Ok(expiry)
}

/// Fails if a new pack has gone, for example with a mount. A run that was overtaken learns that from its commit.
async fn check_uploads(writer: &Writer, next: &Manifest) -> Result {
    let sizes = writer.folder.pack_sizes().await?;
    let lost =
        next.catalog.all_packs().find(|pack| pack.name.0 == next.number && sizes.get(&pack.name) != Some(&pack.bytes));
    if let Some(pack) = lost
        && writer.folder.numbers().await?.last() < Some(&next.number)
    {
        let url = writer.folder.url_of(&pack.name.path());
        return Err(refused(
            format!("{url} has disappeared since its upload"),
            "check what deletes there, and run the command again",
        ));
    }
    Ok(())
}

/// Deletes the packs of a run that was overtaken, except those with which the other run has continued.
async fn give_up(client: &Client, mut writer: Writer) -> Result {
    writer.numbers = writer.folder.numbers().await?;
    writer.last = writer.folder.newest(&writer.numbers).await?;
    prune(client, &mut writer).await;
    writer.delete_receipts().await;
    Ok(())
}

async fn prune(client: &Client, writer: &mut Writer) -> Option<String> {
    let due_ms = client.environment().now_ms() - RETIRED_MS;
    let newest = writer.base()?;
    let kept = newest.catalog.earlier.iter().find(|one| one.retired_ms.is_none_or(|retired_ms| retired_ms > due_ms));
    writer.prune(kept.map_or(newest.number, |one| one.number), due_ms).await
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
