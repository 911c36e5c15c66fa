//! The file in which an edge keeps the certificate that its core issues. The ports reload it like any keystore.

use std::path::{Path, PathBuf};

use crate::{Settings, failure::Failure};

pub(crate) const KEY: &str = "tidemark.join.certificate";
const KEYSTORE: &str = "ssl.keystore.location";

pub(crate) fn path(settings: &Settings) -> Option<PathBuf> {
    settings.get(KEY).map(str::trim).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Makes the file the default keystore. A new site has no certificate yet, and its ports need one to open.
pub(crate) fn prepare(settings: &mut Settings) -> Result<(), Failure> {
    let Some(path) = path(settings) else { return Ok(()) };
    if settings.get(KEYSTORE).is_none() {
        settings.set(KEYSTORE, &path.to_string_lossy());
    }
    if path.exists() { Ok(()) } else { install(&path, &tidemark_link::placeholder_certificate()?) }
}

#[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
pub(crate) fn install(path: &Path, pem: &str) -> Result<(), Failure> {
    if std::fs::read_to_string(path).is_ok_and(|known| known == pem) {
        return Ok(());
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    tidemark_authority::files::write(directory, &path.file_name().unwrap_or_default().to_string_lossy(), pem)
}
