//! The file in which an edge keeps the certificate that its core issues. The ports reload it like any keystore.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::{Settings, failure::Failure};

pub(crate) const KEY: &str = "tidemark.join.certificate";
const KEYSTORE: &str = "ssl.keystore.location";
/// Only a file that begins with this line is replaced.
const MARK: &str = "# Tidemark replaces this file whenever its core issues a certificate.\n";

pub(crate) fn path(settings: &Settings) -> Option<PathBuf> {
    settings.get(KEY).map(str::trim).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Makes the file the default keystore. A new site has no certificate yet, and its ports need one to open.
pub(crate) fn prepare(settings: &mut Settings) -> Result<(), Failure> {
    let Some(path) = path(settings) else { return Ok(()) };
    if settings.get(KEYSTORE).is_none() {
        settings.set(KEYSTORE, &path.to_string_lossy());
    }
    match own_content(&path)? {
        Some(_) => Ok(()),
        None => install(&path, &tidemark_link::placeholder_certificate()?),
    }
}

/// Points the settings to a temporary directory if the file does not exist yet. A check that created the file would leave
/// one that only its own user can read.
pub(crate) fn divert(settings: &mut Settings) -> Result<Option<TempDir>, Failure> {
    let Some(path) = path(settings) else { return Ok(None) };
    if own_content(&path)?.is_some() {
        return Ok(None);
    }
    let directory =
        TempDir::new().map_err(|cause| Failure::new(format!("cannot create a temporary directory: {cause}")))?;
    for value in settings.values.values_mut().filter(|value| Path::new(value.trim()) == path) {
        *value = directory.path().join("site.pem").display().to_string();
    }
    Ok(Some(directory))
}

/// Returns `None` if the file is missing or empty.
#[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
fn own_content(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match std::fs::read(path) {
        Err(cause) if cause.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(cause) => Err(Failure::new(format!("--join-certificate: cannot read {}: {cause}", path.display()))),
        Ok(bytes) if bytes.is_empty() || bytes.starts_with(MARK.as_bytes()) => {
            Ok(Some(bytes).filter(|own| !own.is_empty()))
        }
        Ok(_) => {
            Err(Failure::new(format!("--join-certificate: {} has content that would be overwritten", path.display()))
                .next("name a new file, or move this one away"))
        }
    }
}

pub(crate) fn install(path: &Path, pem: &str) -> Result<(), Failure> {
    let text = [MARK, pem].concat();
    if own_content(path)?.is_some_and(|known| known == text.as_bytes()) {
        return Ok(());
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    tidemark_authority::files::write(directory, &path.file_name().unwrap_or_default().to_string_lossy(), &text)
}
