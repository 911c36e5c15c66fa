//! Verifies signed JSON Web Tokens against the public keys of an identity provider. `net::login` fetches the keys.

mod key_set;
mod token;

pub use key_set::KeySet;
pub use token::{ClaimRules, Token};
