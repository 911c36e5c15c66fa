//! The stores of one side of a connection, and their content at one moment.

use rustls::crypto::CryptoProvider;

use crate::{Content, Identity, Store, StoreError, Trust};

/// The stores that hold a private key and its certificate chain.
#[derive(Debug, Clone)]
pub struct Keystore {
    /// The certificates, and perhaps the key.
    pub main: Store,
    /// The key, which is used if `main` has none.
    pub key: Option<Store>,
}

/// The bytes of a keystore and a truststore. Comparing two snapshots also detects a replaced symbolic link or a
/// preserved timestamp, and costs far less than decrypting a store.
#[derive(Debug, Clone, PartialEq)]
pub struct Snapshot {
    main: Option<Reading>,
    key: Option<Reading>,
    truststore: Option<Reading>,
    revocations: Option<Reading>,
}

#[derive(Debug, Clone)]
struct Reading {
    store: Store,
    content: Result<Content, StoreError>,
}

impl Snapshot {
    /// Reads the stores. An error is reported when its store is used.
    pub fn read(keystore: Option<&Keystore>, truststore: Option<&Store>) -> Self {
        Self {
            main: keystore.map(|keystore| Reading::of(&keystore.main)),
            key: keystore.and_then(|keystore| keystore.key.as_ref()).map(Reading::of),
            truststore: truststore.map(Reading::of),
            revocations: None,
        }
    }

    /// Also reads a PEM or DER file with revocation lists, which [`Self::trust_or`] applies.
    #[must_use]
    pub fn with_revocations(self, lists: Option<&Store>) -> Self {
        Self { revocations: lists.map(Reading::of), ..self }
    }

    /// Returns this content with the revocation lists of another snapshot.
    #[must_use]
    pub fn with_revocations_of(&self, other: &Self) -> Self {
        Self { revocations: other.revocations.clone(), ..self.clone() }
    }

    /// Reads the same stores again. A pipe, such as a shell's `<(…)`, keeps its first content.
    #[must_use]
    pub fn read_again(&self) -> Self {
        let again = |last: &Reading| if last.store.is_pipe() { last.clone() } else { Reading::of(&last.store) };
        let [main, key, truststore, revocations] =
            [&self.main, &self.key, &self.truststore, &self.revocations].map(|last| last.as_ref().map(again));
        Self { main, key, truststore, revocations }
    }

    /// Returns the key with its chain, or `None` if there is no keystore.
    ///
    /// # Errors
    /// A store cannot be read or decrypted, or no certificate belongs to the key.
    pub fn identity(&self, provider: &CryptoProvider) -> Result<Option<Identity>, StoreError> {
        let key = self.key.as_ref().map(Reading::content);
        self.main.as_ref().map(|main| Identity::load(main.content()?, key, provider)).transpose()
    }

    /// Returns the certificates of the truststore, or else those of `fallback`, without the revoked ones.
    ///
    /// # Errors
    /// The truststore or the revocation lists cannot be read.
    pub fn trust_or(&self, fallback: fn() -> Trust) -> Result<Trust, StoreError> {
        let trust = self.trust()?.unwrap_or_else(fallback);
        self.revocations.iter().try_fold(trust, |trust, lists| trust.without(lists.content()?))
    }

    /// Returns the trusted certificates, or `None` if there is no truststore.
    ///
    /// # Errors
    /// The store cannot be read or decrypted, or it has no certificate.
    pub fn trust(&self) -> Result<Option<Trust>, StoreError> {
        self.truststore.as_ref().map(|truststore| Trust::load(truststore.content()?)).transpose()
    }
}

impl Reading {
    fn of(store: &Store) -> Self {
        Self { store: store.clone(), content: store.read() }
    }

    fn content(&self) -> Result<&Content, StoreError> {
        self.content.as_ref().map_err(Clone::clone)
    }
}

impl PartialEq for Reading {
    fn eq(&self, other: &Self) -> bool {
        self.content == other.content
    }
}
