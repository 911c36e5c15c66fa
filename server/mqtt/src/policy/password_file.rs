//! Mosquitto's `password_file`, with the hashes of its versions 1, 2.0 and 2.1.

use std::{
    collections::BTreeMap,
    num::NonZeroU32,
    path::Path,
    sync::{Arc, OnceLock},
};

use argon2::{Argon2, Params};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD},
};
use ring::{digest, pbkdf2};
use subtle::ConstantTimeEq;

use super::lines;

/// Mosquitto 2.0 has 101 iterations, which take less time than starting a thread.
const QUICK_ITERATIONS_MAX: u32 = 200;
const ITERATIONS_MAX: u32 = 10_000_000;
const ARGON2_KIB_MAX: u32 = 256 << 10;

pub(crate) struct PasswordFile(pub BTreeMap<String, Arc<PasswordHash>>);

pub(crate) struct PasswordHash {
    /// As the file has it.
    pub text: String,
    kind: Kind,
    /// A salted digest of the password, once a client has known it.
    known: OnceLock<u128>,
}

enum Kind {
    Sha512 { salt: Vec<u8>, hash: Vec<u8> },
    Pbkdf2 { iterations: NonZeroU32, salt: Vec<u8>, hash: Vec<u8> },
    Argon2,
}

impl PasswordFile {
    /// Like Mosquitto, this skips a line that it cannot use, and takes a user's last line.
    pub fn parse(path: &Path, text: &str) -> Result<Self, String> {
        let (mut users, mut skipped) = (BTreeMap::new(), Vec::new());
        for (number, line) in lines(text) {
            let mut fields = line.split(':').map(str::trim);
            match fields.next().zip(fields.next().and_then(PasswordHash::parse)) {
                Some((user, hash)) => _ = users.insert(user.to_owned(), Arc::new(hash)),
                None => skipped.push(number),
            }
        }
        if let Some(first) = skipped.first() {
            let cause = format!("line {first}: the line has no hash; `mosquitto_passwd` writes valid lines");
            if users.is_empty() {
                return Err(cause);
            }
            tracing::warn!(skipped_lines = skipped.len(), "{}, {cause}", path.display());
        }
        Ok(Self(users))
    }
}

impl PasswordHash {
    fn parse(text: &str) -> Option<Self> {
        let bytes = |text| BASE64_STANDARD.decode(text).ok();
        let digest = |text| bytes(text).filter(|hash| hash.len() == digest::SHA512_OUTPUT_LEN);
        let kind = match text.split('$').collect::<Vec<_>>()[..] {
            ["", "6", salt, hash] => Kind::Sha512 { salt: bytes(salt)?, hash: digest(hash)? },
            ["", "7", iterations, salt, hash] => {
                let iterations = iterations.parse().ok().filter(|count: &NonZeroU32| count.get() <= ITERATIONS_MAX)?;
                Kind::Pbkdf2 { iterations, salt: bytes(salt)?, hash: digest(hash)? }
            }
            _ => argon2_parts(text).map(|_| Kind::Argon2)?,
        };
        Some(Self { text: text.to_owned(), kind, known: OnceLock::new() })
    }

    /// Whether [`Self::verify`] needs no thread of its own.
    pub fn is_quick(&self) -> bool {
        match self.kind {
            _ if self.known.get().is_some() => true,
            Kind::Sha512 { .. } => true,
            Kind::Pbkdf2 { iterations, .. } => iterations.get() <= QUICK_ITERATIONS_MAX,
            Kind::Argon2 => false,
        }
    }

    pub fn verify(&self, password: &[u8]) -> bool {
        let given = tidemark_server_gateway::digest(&[self.text.as_bytes(), password]);
        let is_right = match (self.known.get(), &self.kind) {
            (Some(known), _) => known.to_be_bytes().ct_eq(&given.to_be_bytes()).into(),
            (_, Kind::Sha512 { salt, hash }) => {
                digest::digest(&digest::SHA512, &[password, salt].concat()).as_ref().ct_eq(hash).into()
            }
            (_, Kind::Pbkdf2 { iterations, salt, hash }) => {
                pbkdf2::verify(pbkdf2::PBKDF2_HMAC_SHA512, *iterations, salt, password, hash).is_ok()
            }
            (_, Kind::Argon2) => argon2_parts(&self.text).is_some_and(|(argon2, salt, hash)| {
                let mut own = vec![0; hash.len()];
                argon2.hash_password_into(password, &salt, &mut own).is_ok() && own.ct_eq(&hash).into()
            }),
        };
        if is_right {
            self.known.get_or_init(|| given);
        }
        is_right
    }
}

/// Returns the function, the salt and the hash. The library's own parser refuses Mosquitto's salt of 64 bytes.
fn argon2_parts(text: &str) -> Option<(Argon2<'static>, Vec<u8>, Vec<u8>)> {
    let ["", "argon2id", "v", "19", "m", memory, "t", passes, "p", lanes, salt, hash] =
        text.split(['$', ',', '=']).collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let memory = memory.parse().ok().filter(|kib| *kib <= ARGON2_KIB_MAX)?;
    let [salt, hash] = [salt, hash].map(|text| BASE64_STANDARD_NO_PAD.decode(text).ok());
    Some((Params::new(memory, passes.parse().ok()?, lanes.parse().ok()?, None).ok()?.into(), salt?, hash?))
}
