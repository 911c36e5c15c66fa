//! The keys that a broker stores in place of a password.

use std::{fmt, ops::RangeInclusive};

use subtle::ConstantTimeEq;

use super::Mechanism;

/// The iteration counts that Kafka accepts.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// A user's credential for one mechanism. `Debug` hides the keys, and they are compared in constant time.
#[derive(Clone, Eq)]
pub struct Credential {
    /// The salt of the key derivation.
    pub salt: Vec<u8>,
    /// The iteration count of the key derivation.
    pub iterations: u32,
    /// The key that verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The key that signs the server's final message.
    pub server_key: Vec<u8>,
}

impl Credential {
    /// Derives the keys from a salted password, which is what AlterUserScramCredentials carries.
    pub fn from_salted_password(mechanism: Mechanism, salted_password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self {
            salt: salt.to_vec(),
            iterations,
            stored_key: mechanism.hash(&mechanism.client_key(salted_password)),
            server_key: mechanism.hmac(salted_password, b"Server Key"),
        }
    }

    /// Derives the keys from a password. This takes milliseconds.
    pub fn from_password(mechanism: Mechanism, password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self::from_salted_password(mechanism, &mechanism.salted_password(password, salt, iterations), salt, iterations)
    }

    /// Checks a password that arrived by PLAIN or HTTP Basic. This takes milliseconds.
    pub fn matches_password(&self, mechanism: Mechanism, password: &[u8]) -> bool {
        *self == Self::from_password(mechanism, password, &self.salt, self.iterations)
    }
}

impl PartialEq for Credential {
    fn eq(&self, other: &Self) -> bool {
        let same_keys = self.stored_key.ct_eq(&other.stored_key) & self.server_key.ct_eq(&other.server_key);
        self.salt == other.salt && self.iterations == other.iterations && same_keys.into()
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
