//! Certificates and private keys in PEM format, from a file or from the value of a setting.

use std::{
    fmt,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    time::SystemTime,
};

use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

use super::{Properties, SettingError};
use crate::wire::Secret;

/// A bundle of all public CAs has about 200 KiB.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The setting that holds PEM text or names a PEM file.
#[derive(Debug)]
pub(super) struct PemSource {
    key: &'static str,
    content: Content,
}

#[derive(Debug)]
enum Content {
    File(PathBuf),
    Inline(Secret),
}

impl PemSource {
    /// Uses the first of `keys` that is set. Keys that end in `.location` name files.
    pub fn find(properties: &Properties, keys: &[&'static str]) -> Option<Self> {
        let (key, value) = properties.first(keys)?;
        let is_path = key.ends_with(".location") && !value.contains("-----BEGIN");
        Some(Self { key, content: if is_path { Content::File(value.into()) } else { Content::Inline(value.into()) } })
    }

    /// Returns when the file was last changed.
    pub fn modified(&self) -> Option<SystemTime> {
        let Content::File(path) = &self.content else { return None };
        path.metadata().and_then(|metadata| metadata.modified()).ok()
    }

    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, SettingError> {
        match CertificateDer::pem_slice_iter(self.text()?.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if !certificates.is_empty() => Ok(certificates),
            _ => Err(self.error("contains no valid certificate in PEM format")),
        }
    }

    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, SettingError> {
        let text = self.text()?;
        if text.contains("BEGIN ENCRYPTED") || text.contains(",ENCRYPTED") {
            return Err(self.error(
                "contains an encrypted key; decrypt it with `openssl pkcs8 -topk8 -nocrypt` and protect the file with `chmod 600`",
            ));
        }
        PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| self.error("contains no private key in PEM format"))
    }

    /// Builds an error that names the key and the file.
    pub fn error(&self, problem: impl fmt::Display) -> SettingError {
        match &self.content {
            Content::File(path) => SettingError::new(self.key, format!("{} {problem}", path.display())),
            Content::Inline(_) => SettingError::new(self.key, format!("the value {problem}")),
        }
    }

    fn text(&self) -> Result<String, SettingError> {
        let bytes = match &self.content {
            Content::Inline(text) => return Ok(restore_lines(text.expose())),
            Content::File(path) => read_file(path).map_err(|cause| self.error(format!("cannot be read: {cause}")))?,
        };
        match bytes.as_slice() {
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0x30, 0x80..=0x84, ..] => Err(self.error(
                "is a binary store, and only PEM is supported; convert JKS with `keytool -importkeystore -srckeystore FILE \
                 -destkeystore store.p12 -deststoretype PKCS12`, and PKCS12 with `openssl pkcs12 -in store.p12 -nodes -out store.pem`",
            )),
            _ => Ok(restore_lines(&String::from_utf8_lossy(&bytes))),
        }
    }
}

/// Puts each PEM marker on a line of its own. A properties file joins the lines of a value, and an editor may put a
/// byte-order mark or indentation in front of a marker.
fn restore_lines(text: &str) -> String {
    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("\n-----{part}-----\n"),
        false => part.split_whitespace().collect(),
    };
    text.split("-----").map(line).collect()
}

/// Reads a small file.
#[allow(clippy::disallowed_methods, reason = "this is the only place where the client reads files")]
pub(super) fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}
