//! Reads a small document that the broker's settings name by a URL, such as the keys of an identity provider.

use std::{
    fmt,
    io::{self, Read},
    path::{Path, PathBuf},
};

use hyper::{Request, StatusCode, Uri};

use tidemark_properties::shown_path;
use tidemark_tls::Store;

use super::tls::web_client;

/// The bundle of all public certificate authorities takes about 220 KiB.
const DOCUMENT_BYTES_MAX: usize = 2 << 20;

/// The location of a document.
#[derive(Debug, Clone)]
pub enum DocumentSource {
    /// A local file.
    File(PathBuf),
    /// A web server. Redirects are not followed.
    Web {
        /// An `https` URL, or an `http` URL on the loopback interface.
        url: Uri,
        /// The trusted authorities, if they are not those of the operating system.
        truststore: Option<Store>,
    },
}

impl DocumentSource {
    /// Parses a URL. Returns `None` if it is malformed, contains a password, or would be fetched without protection.
    pub fn parse(url: &str, truststore: Option<Store>) -> Option<Self> {
        if let Some(path) = url.strip_prefix("file:") {
            return Some(Self::File(path.strip_prefix("//").unwrap_or(path).into()));
        }
        let url: Uri = url.parse().ok()?;
        let is_local = tidemark_web::is_loopback(&url);
        let is_protected = matches!((url.scheme_str()?, is_local), ("https", _) | ("http", true));
        (is_protected && !url.authority()?.as_str().contains('@')).then_some(Self::Web { url, truststore })
    }

    /// Reads the document. A server has a minute.
    ///
    /// # Errors
    /// The document is unavailable or larger than 2 MiB.
    pub async fn read(&self) -> io::Result<Vec<u8>> {
        match self {
            Self::File(path) => read_file(path),
            Self::Web { url, truststore } => Box::pin(get(url, truststore.as_ref())).await,
        }
    }
}

impl fmt::Display for DocumentSource {
    /// Omits the query, which may hold an access key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => f.write_str(&shown_path(path)),
            Self::Web { url, .. } => f.write_str(url.to_string().split('?').next().unwrap_or_default()),
        }
    }
}

/// Reads a file that a setting names.
///
/// # Errors
/// The file cannot be read or is larger than 2 MiB.
#[allow(clippy::disallowed_methods, reason = "the file belongs to the operator, not to the data directory")]
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(DOCUMENT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > DOCUMENT_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

async fn get(url: &Uri, truststore: Option<&Store>) -> io::Result<Vec<u8>> {
    let tls = (url.scheme_str() == Some("https")).then(|| web_client(truststore)).transpose()?;
    let limits = tidemark_web::Limits { bytes: DOCUMENT_BYTES_MAX, time: std::time::Duration::from_secs(60) };
    match tidemark_web::send(Request::get(url).body(String::new()).map_err(io::Error::other)?, tls, limits).await? {
        (StatusCode::OK, body) => Ok(body.into()),
        (status, _) => Err(io::Error::other(format!("the server responded with {status}"))),
    }
}
