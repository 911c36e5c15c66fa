//! Tells the format from a path or a URL, and reads both formats alike.

use std::path::PathBuf;

use clap::Args;
use tidemark_client::Admin;
use tidemark_operations::{
    OperationError,
    backup::{self, Backups, Directory, Manifest, Unknown, has_format_2, split_points_url},
};
use tidemark_store::is_url;

use super::{keys, meter::Meter};
use crate::{failure::Failure, output, store::StoreOptions, time};

#[derive(Debug, Args)]
pub(crate) struct Place {
    /// The directory with the backups of one cluster: a path, or a URL with s3://, gs://, az:// or file://
    pub(super) dir: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) store: StoreOptions,
}

impl Place {
    /// Returns the URL of the store, or `None` for a directory in format 1.
    pub(super) fn url(&self, has_keys: bool) -> Result<Option<String>, Failure> {
        if let Some(url) = self.dir.to_str().filter(|text| is_url(text)) {
            return Ok(Some(url.to_owned()));
        } else if !has_keys && !has_format_2(&self.dir) {
            return Ok(None);
        }
        let path = std::path::absolute(&self.dir)?;
        let not_text =
            || Failure::new(format!("the path {} is not UTF-8", path.display())).next("rename the directory");
        Ok(Some(format!("file://{}", path.to_str().ok_or_else(not_text)?)))
    }

    pub(super) async fn open(&self, identities: &[PathBuf]) -> Result<Source, Failure> {
        let Some(url) = self.url(!identities.is_empty())? else {
            return Ok(Source::Directory(Directory::open(&self.dir)?));
        };
        let (url, generation) = split_points_url(&url);
        let backups =
            Backups::open(self.store.open(url)?, generation, keys::identities(identities)?, time::format).await?;
        backups.notes().iter().for_each(|note| output::note(note));
        Ok(Source::Store(Box::new(backups)))
    }
}

pub(super) enum Source {
    Directory(Directory),
    Store(Box<Backups>),
}

impl Source {
    pub fn numbers(&self) -> Result<Vec<u32>, OperationError> {
        match self {
            Self::Directory(directory) => directory.numbers(),
            Self::Store(backups) => Ok(backups.numbers().to_vec()),
        }
    }

    /// A store has no lock, so an interrupted run looks like one that is under way.
    pub fn was_interrupted(&self) -> bool {
        matches!(self, Self::Directory(directory) if directory.was_interrupted())
    }

    /// Returns whether a backup has expired while the command ran, and says so.
    pub async fn has_expired(&self, number: u32) -> bool {
        let has_expired = matches!(self, Self::Store(backups) if backups.was_deleted(number).await);
        if has_expired {
            output::note(&format!("backup {number} is left out, because it has expired meanwhile"));
        }
        has_expired
    }

    pub async fn manifest(&self, number: Option<u32>) -> Result<Manifest, OperationError> {
        match self {
            Self::Directory(directory) => directory.manifest(number),
            Self::Store(backups) => backups.manifest(number).await,
        }
    }

    pub async fn unknown(&self) -> Result<Vec<Unknown>, OperationError> {
        match self {
            Self::Directory(directory) => directory.unknown(),
            Self::Store(backups) => backups.unknown().await,
        }
    }

    pub async fn remove(&self, unknown: &Unknown) -> Result<(), OperationError> {
        match self {
            Self::Directory(directory) => directory.remove(unknown),
            Self::Store(backups) => backups.remove(unknown).await,
        }
    }

    pub async fn verify(&mut self, number: u32, is_quick: bool) -> Result<Manifest, OperationError> {
        let (manifest, meter) = (self.manifest(Some(number)).await?, Meter::new(None));
        let progress = |step, bytes| meter.add(step, bytes);
        match self {
            Self::Directory(directory) => directory.verify(&manifest, &progress)?,
            Self::Store(backups) if is_quick => backups.verify_quickly(&manifest, &progress).await?,
            Self::Store(backups) => backups.verify(&manifest, &progress).await?,
        }
        Ok(manifest)
    }

    pub async fn restore(
        &mut self,
        admin: &Admin,
        manifest: &Manifest,
        factor: i16,
    ) -> Result<Vec<String>, OperationError> {
        let meter = Meter::new(Some(manifest.bytes()));
        let progress = |step, bytes| meter.add(step, bytes);
        match self {
            Self::Directory(directory) => backup::restore(admin, directory, manifest, factor, &progress).await,
            Self::Store(backups) => backups.restore(admin, manifest, factor, &progress).await,
        }
    }
}
