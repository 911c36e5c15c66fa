//! Verifies passwords against the user store: the SCRAM credentials in the metadata and the accounts in the settings.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_system::Mutex;
use tidemark_wire::{
    Secret,
    scram::{Credential, ITERATIONS, Mechanism},
};

use crate::metadata::Image;

const CACHED_PASSWORDS_MAX: usize = 10_000;
const DECOY_SALT_BYTES: usize = 32;

/// The passwords of the `user_NAME` options in `sasl.jaas.config`, by user name.
pub type Accounts = BTreeMap<String, Secret>;

/// The users that can log in on one listener.
#[derive(Debug)]
pub struct Users {
    accounts: Accounts,
    /// A random key of this process.
    key: Secret,
    /// Keyed digests of passwords that were found correct. A digest covers the stored credential, so it stops matching
    /// as soon as the password is changed or removed.
    verified: Mutex<BTreeSet<Vec<u8>>>,
}

impl Users {
    /// Creates the store. `key` must be unpredictable.
    pub fn new(accounts: Accounts, key: Secret) -> Self {
        Self { accounts, key, verified: Mutex::default() }
    }

    /// Returns the user's credential, or a decoy that no password matches. All brokers derive the same salt for a
    /// decoy, so repeating a login does not reveal that the user is unknown.
    pub fn credential(&self, image: &Image, user: &str, mechanism: Mechanism) -> Credential {
        let key = image.login_secret().unwrap_or(&self.key).expose().as_bytes();
        let mut salt = mechanism.hmac(key, user.as_bytes());
        salt.truncate(DECOY_SALT_BYTES);
        let zeros = vec![0; mechanism.key_len()];
        let decoy = Credential { salt, iterations: *ITERATIONS.start(), stored_key: zeros.clone(), server_key: zeros };
        image.scram_credential(user, mechanism).cloned().unwrap_or(decoy)
    }

    /// Returns whether the password is known to be correct without deriving a key from it.
    pub fn recognizes(&self, image: &Image, user: &str, password: &str) -> bool {
        let mut credentials =
            Mechanism::ALL.into_iter().filter_map(|mechanism| image.scram_credential(user, mechanism));
        self.accounts.get(user).is_some_and(|expected| *expected == Secret::from(password))
            || credentials.any(|credential| self.verified.lock().contains(&self.digest(credential, password)))
    }

    /// Checks the password against the user's SCRAM credentials. This takes milliseconds of CPU time, also for an
    /// unknown user.
    pub fn verify(&self, image: &Image, user: &str, password: &str) -> bool {
        Mechanism::ALL.into_iter().any(|mechanism| {
            let credential = self.credential(image, user, mechanism);
            let matches = credential.matches_password(mechanism, password.as_bytes());
            if matches {
                let mut verified = self.verified.lock();
                if verified.len() >= CACHED_PASSWORDS_MAX {
                    verified.clear();
                }
                verified.insert(self.digest(&credential, password));
            }
            matches
        })
    }

    fn digest(&self, credential: &Credential, password: &str) -> Vec<u8> {
        let key = Mechanism::Sha256.hmac(self.key.expose().as_bytes(), &credential.stored_key);
        Mechanism::Sha256.hmac(&key, password.as_bytes())
    }
}
