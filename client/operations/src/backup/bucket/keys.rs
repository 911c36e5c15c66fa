//! Encrypts with age. Each section is a file of age, so a writer can move it to another pack without a secret key.

use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    mem::take,
};

use age::{Decryptor, Encryptor, Identity, IdentityFile, Recipient};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    backup::{Manifest, manifest::sha256},
    error::{Result, refused},
};

/// The part of a manifest that only the recipients can read.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::backup) struct Encrypted {
    /// The digests of the public keys, in ascending order.
    recipients: Vec<String>,
    /// The number of groups.
    pub groups: usize,
    /// The metadata and the groups, in Base64.
    content: String,
}

/// Returns the lines of a key file that are not comments.
fn key_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .map(|line| line.trim_start_matches('\u{feff}').trim())
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The public keys to which backups are encrypted. Without any, they are not encrypted.
#[derive(Default)]
pub struct Recipients(BTreeMap<String, Box<dyn Recipient + Send + Sync>>);

impl Recipients {
    /// Adds the keys in `text`, which has one on each line. An error calls it `source`, and never repeats it.
    ///
    /// # Errors
    /// The text has no key or something else, or the keys cannot be used together.
    #[allow(deprecated, reason = "age prefers its post-quantum keys, but most users have X25519 keys")]
    pub fn add(&mut self, source: &str, text: &str) -> Result {
        let invalid = || {
            refused(
                format!("{source} must consist of public keys of age, which begin with age1"),
                "`age-keygen -y FILE` prints the public key for a secret one",
            )
        };
        key_lines(text).next().ok_or_else(invalid)?;
        for line in key_lines(text) {
            let recipient: Box<dyn Recipient + Send + Sync> = match line.parse::<age::x25519::Recipient>() {
                Ok(recipient) => Box::new(recipient),
                Err(_) => Box::new(line.parse::<age::pq::Recipient>().map_err(|_| invalid())?),
            };
            self.0.insert(sha256(line.as_bytes()), recipient);
        }
        self.encrypt(&[], &mut Vec::new())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn digests(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// Appends one file of age to `out`.
    pub(super) fn encrypt(&self, pieces: &[Bytes], out: &mut Vec<u8>) -> Result {
        let encryptor = Encryptor::with_recipients(self.0.values().map(|one| &**one as &dyn Recipient));
        let written = encryptor.map_err(io::Error::other).and_then(|encryptor| {
            let mut writer = encryptor.wrap_output(out)?;
            pieces.iter().try_for_each(|piece| writer.write_all(piece))?;
            writer.finish().map(drop)
        });
        written.map_err(|cause| {
            refused(format!("age cannot encrypt to these keys: {cause}"), "use only post-quantum keys, or only others")
        })
    }

    pub(super) fn encrypt_manifest(&self, manifest: &mut Manifest) -> Result {
        if !self.is_empty() {
            let (groups, mut content) = (manifest.groups.len(), Vec::new());
            let secrets = serde_json::to_vec(&(take(&mut manifest.metadata), take(&mut manifest.groups)));
            self.encrypt(&[secrets.unwrap_or_default().into()], &mut content)?;
            manifest.catalog.encrypted =
                Some(Encrypted { recipients: self.digests(), groups, content: BASE64_STANDARD.encode(content) });
        }
        Ok(())
    }

    /// Backups share their packs, so all in one place have the same keys.
    pub(super) fn check_same(&self, url: &str, last: &Manifest) -> Result {
        let (state, remedy) = match &last.catalog.encrypted {
            None if self.is_empty() => return Ok(()),
            Some(last) if last.recipients.iter().eq(self.0.keys()) => return Ok(()),
            None => ("not encrypted", "leave --encrypt-to out"),
            Some(_) if self.is_empty() => ("encrypted", "add --encrypt-to with the same keys as before"),
            Some(_) => ("encrypted to another set of keys", "name the same keys as before"),
        };
        Err(refused(format!("the backups in {url} are {state}"), &format!("{remedy}, or name a new directory")))
    }
}

/// The secret keys with which encrypted backups are read.
#[derive(Default)]
pub struct Identities(Vec<Box<dyn Identity + Send + Sync>>);

impl Identities {
    /// Adds the keys in `text`, which has one on each line. An error calls it `source`, and never repeats it.
    ///
    /// # Errors
    /// The text has no key or something else.
    pub fn add(&mut self, source: &str, text: &str) -> Result {
        let file = IdentityFile::from_buffer(Vec::from_iter(key_lines(text)).join("\n").as_bytes());
        let keys = file.ok().and_then(|file| file.into_identities().ok()).filter(|keys| !keys.is_empty());
        self.0.extend(keys.ok_or_else(|| {
            refused(
                format!("{source} must consist of secret keys of age, which begin with AGE-SECRET-KEY"),
                "name the file that `age-keygen` has written, without a passphrase",
            )
        })?);
        Ok(())
    }

    pub(super) fn decrypt(&self, stored: &[u8]) -> Option<Bytes> {
        let keys = self.0.iter().map(|one| &**one as &dyn Identity);
        let mut plain = Vec::with_capacity(stored.len());
        Decryptor::new_buffered(stored).ok()?.decrypt(keys).ok()?.read_to_end(&mut plain).ok()?;
        Some(plain.into())
    }

    /// Returns the manifest with its metadata and its groups.
    pub(super) fn decrypt_manifest(&self, manifest: &Manifest) -> Result<Manifest> {
        let failed = |state, next| refused(format!("backup {} is {state}", manifest.number), next);
        match &manifest.catalog.encrypted {
            None if self.0.is_empty() => Ok(manifest.clone()),
            None => Err(failed("not encrypted", "leave --identity out if that is what you expect")),
            Some(_) if self.0.is_empty() => Err(failed("encrypted", "add --identity with the file of a secret key")),
            Some(encrypted) => {
                let plain = BASE64_STANDARD.decode(&encrypted.content).ok().and_then(|stored| self.decrypt(&stored));
                let (metadata, groups) =
                    plain.and_then(|plain| serde_json::from_slice(&plain).ok()).ok_or_else(|| {
                        failed(
                            "encrypted to other keys",
                            "give --identity the secret key for one of the keys of --encrypt-to",
                        )
                    })?;
                Ok(Manifest { metadata, groups, ..manifest.clone() })
            }
        }
    }
}
