//! A keystore or truststore as the settings name it, and its bytes at one moment. `format` interprets the bytes.

use std::{
    fmt::{self, Display},
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use tidemark_properties::{has_pem, shown_path};

/// A bundle of all public CAs has about 200 KiB.
const STORE_BYTES_MAX: u64 = 4 << 20;

/// A store cannot be used. The message never contains a key or a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}{}: {problem}", path.as_ref().map(|path| format!("={path}")).unwrap_or_default())]
pub struct StoreError {
    /// The setting that names the store.
    pub key: String,
    /// The file, as a message may show it.
    pub path: Option<String>,
    /// The cause, and how to correct it.
    pub problem: String,
}

/// A setting for a password.
#[derive(Clone)]
pub struct Password {
    pub(crate) key: String,
    pub(crate) value: Option<String>,
}

impl Password {
    /// Takes the key of the setting, which errors name, and its value if it is set.
    pub fn new(key: impl Into<String>, value: Option<&str>) -> Self {
        Self { key: key.into(), value: value.map(str::to_owned) }
    }
}

/// A setting that names a file or holds PEM text. `Debug` hides the text and the passwords.
#[derive(Clone)]
pub struct Store {
    key: String,
    origin: Origin,
    /// The passwords to try. The first is meant for the file, and the last for a private key.
    pub(crate) passwords: Vec<Password>,
    /// Further files or directories, whose PEM sections follow those of the origin.
    more: Vec<PathBuf>,
    pub(crate) is_lenient: bool,
}

#[derive(Clone)]
enum Origin {
    File(PathBuf),
    Text(String),
}

/// The bytes of a store at one moment.
#[derive(Clone)]
pub struct Content {
    pub(crate) store: Store,
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_readable_by_all: bool,
}

impl Store {
    /// Names a file, or a directory of CAs that `openssl rehash` has prepared.
    pub fn file(key: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        Self::of(key.into(), Origin::File(path.into()))
    }

    /// Holds the value of a setting.
    pub fn text(key: impl Into<String>, text: &str) -> Self {
        Self::of(key.into(), Origin::Text(text.to_owned()))
    }

    fn of(key: String, origin: Origin) -> Self {
        Self { key, origin, passwords: Vec::new(), more: Vec::new(), is_lenient: false }
    }

    /// Adds a PEM file, or a directory of CAs.
    #[must_use]
    pub fn and(mut self, path: impl Into<PathBuf>) -> Self {
        self.more.push(path.into());
        self
    }

    /// Accepts what programs with OpenSSL accept: a key that every user can read, a certificate of version 1 that a CA
    /// of the store has signed, and a host name in the common name.
    #[must_use]
    pub fn lenient(self) -> Self {
        Self { is_lenient: true, ..self }
    }

    /// Sets the passwords: that of the store, and then that of the key. Each is also tried for the other.
    #[must_use]
    pub fn with_passwords(self, passwords: impl IntoIterator<Item = Password>) -> Self {
        Self { passwords: passwords.into_iter().collect(), ..self }
    }

    /// Returns the key of the setting.
    pub fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn is_pipe(&self) -> bool {
        self.path().is_some_and(|path| path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir()))
    }

    /// Returns an error that names this store.
    pub fn error(&self, problem: impl Display) -> StoreError {
        let path = self.path().map(|path| shown_path(path).into_owned());
        StoreError { key: self.key.clone(), path, problem: problem.to_string() }
    }

    /// Returns the current content.
    ///
    /// # Errors
    /// The file cannot be read, or is larger than 4 MiB.
    pub fn read(&self) -> Result<Content, StoreError> {
        let (mut bytes, is_readable_by_all) = match &self.origin {
            Origin::Text(text) => (text.clone().into_bytes(), false),
            Origin::File(path) if has_pem(&path.to_string_lossy()) => {
                return Err(self.error(
                    "save the text in a file and name that file, or use the settings for text: ssl.keystore.key, \
                     ssl.keystore.certificate.chain and ssl.truststore.certificates",
                ));
            }
            Origin::File(path) => {
                let bytes = read_path(path).map_err(|cause| self.error(format!("the file cannot be read: {cause}")))?;
                (bytes, is_readable_by_all(path))
            }
        };
        for path in &self.more {
            bytes.extend(
                read_path(path).map_err(|cause| self.error(format!("{} cannot be read: {cause}", shown_path(path))))?,
            );
        }
        if bytes.len() as u64 > STORE_BYTES_MAX {
            return Err(self.error("the content is larger than 4 MiB, which is too large for keys and certificates"));
        }
        Ok(Content { store: self.clone(), bytes, is_readable_by_all })
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        match &self.origin {
            Origin::File(path) => Some(path),
            Origin::Text(_) => None,
        }
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Store").field(&self.key).field(&self.path().map(shown_path)).finish()
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(formatter)
    }
}

impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        (&self.bytes, self.is_readable_by_all) == (&other.bytes, other.is_readable_by_all)
    }
}

/// Reads at most one byte more than the limit. In a directory, only the files that OpenSSL would trust count.
#[allow(clippy::disallowed_methods, reason = "the file belongs to the operator, not to a data directory")]
fn read_path(path: &Path) -> io::Result<Vec<u8>> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        files = path.read_dir()?.flatten().map(|entry| entry.path()).filter(|file| is_hashed(file)).collect();
        files.sort();
        if files.is_empty() {
            return Err(io::Error::other(
                "it is a directory; name a file in it, or run `openssl rehash` on a directory of CAs",
            ));
        }
    }
    let mut bytes = Vec::new();
    for file in files {
        File::open(file)?.take(STORE_BYTES_MAX + 1 - bytes.len() as u64).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// Recognizes names such as `5ed36f99.0`.
fn is_hashed(file: &Path) -> bool {
    let name = file.file_name().and_then(|name| name.to_str()?.split_once('.'));
    name.is_some_and(|(hash, number)| {
        hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u8>().is_ok()
    }) && file.is_file()
}

#[cfg(unix)]
fn is_readable_by_all(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o004 != 0)
}

#[cfg(not(unix))]
fn is_readable_by_all(_: &Path) -> bool {
    false
}
