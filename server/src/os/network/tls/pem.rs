//! Reads keys and certificates in PEM format from a file or from the value of a setting.

use std::{fmt::Display, os::unix::fs::PermissionsExt, path::PathBuf};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tidemark_wire::Secret;

use crate::os::network::document::read_file;

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const READABLE_BY_OTHERS: u32 = 0o004;

/// A keystore or truststore cannot be used. The message never contains any of its content.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct TlsError {
    /// The setting that names the store.
    pub key: String,
    message: String,
}

/// The origin of PEM text.
#[derive(Debug, Clone)]
pub enum PemSource {
    /// A file, which may change while the broker runs.
    File {
        /// The setting that names the file.
        key: String,
        /// The file.
        path: PathBuf,
    },
    /// The value of a setting.
    Inline {
        /// The setting.
        key: String,
        /// Its value.
        text: Secret,
    },
}

impl PemSource {
    /// Returns an error that names this source.
    pub fn error(&self, problem: impl Display) -> TlsError {
        let (key, message) = match self {
            Self::File { key, path } => (key, format!("{key}={}: {problem}", path.display())),
            Self::Inline { key, .. } => (key, format!("{key}: {problem}")),
        };
        TlsError { key: key.clone(), message }
    }

    /// Returns the current content.
    pub(super) fn read(&self) -> Result<Secret, TlsError> {
        let path = match self {
            Self::Inline { text, .. } => return Ok(text.clone()),
            Self::File { path, .. } => path,
        };
        let bytes = read_file(path).map_err(|cause| self.error(format!("the file cannot be read: {cause}")))?;
        // PKCS12 is a DER sequence whose length takes more than one byte.
        if bytes.starts_with(&JKS_MAGIC) || matches!(bytes[..], [0x30, 0x80..=0x84, ..]) {
            return Err(self.error(format!(
                "the file is in a binary format such as JKS or PKCS12, and only PEM is supported; convert it with \
                 `keytool -importkeystore -srckeystore {} -destkeystore store.p12 -deststoretype PKCS12` and then \
                 `openssl pkcs12 -in store.p12 -nodes -out store.pem`",
                path.display()
            )));
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned().into())
    }

    pub(super) fn certificates(&self, text: &Secret) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        match CertificateDer::pem_slice_iter(normalize(text.expose()).as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(found) if found.is_empty() => Err(self.error("there is no `BEGIN CERTIFICATE` section; add one")),
            Ok(found) => Ok(found),
            Err(_) => Err(self.error("a PEM section is incomplete or not Base64; copy it again")),
        }
    }

    pub(super) fn authorities(&self, text: &Secret) -> Result<RootCertStore, TlsError> {
        let mut store = RootCertStore::empty();
        for certificate in self.certificates(text)? {
            store.add(certificate).map_err(|cause| self.error(format!("a certificate is unusable: {cause}")))?;
        }
        Ok(store)
    }

    pub(super) fn private_key(&self, text: &Secret) -> Result<PrivateKeyDer<'static>, TlsError> {
        if ["BEGIN ENCRYPTED", "4,ENCRYPTED"].iter().any(|marker| text.expose().contains(marker)) {
            return Err(self.error("the private key is encrypted; decrypt it with `openssl pkcs8 -topk8 -nocrypt`"));
        }
        let key = PrivateKeyDer::from_pem_slice(normalize(text.expose()).as_bytes()).map_err(|_| {
            self.error("there is no complete private key; a keystore holds the key and its certificate chain as PEM")
        })?;
        if let Self::File { path, .. } = self
            && path.metadata().is_ok_and(|file| file.permissions().mode() & READABLE_BY_OTHERS != 0)
        {
            return Err(self.error(format!("every user can read the private key; run `chmod 600 {}`", path.display())));
        }
        Ok(key)
    }
}

/// Puts each marker on a line of its own. A value that is continued over several lines of a properties file has lost
/// its line breaks, and a file may start with a byte order mark.
fn normalize(text: &str) -> String {
    let lines = text.split("-----").map(|piece| match piece.starts_with("BEGIN ") || piece.starts_with("END ") {
        true => format!("\n-----{piece}-----\n"),
        false => piece.split_whitespace().collect(),
    });
    lines.collect()
}
