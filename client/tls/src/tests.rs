//! Damaged stores and certificates. The suite `tests/security` has the intact ones, with real brokers and clients.

use proptest::{
    prelude::*,
    sample::Index,
    test_runner::{Config, RngSeed},
};
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::{Content, Identity, Password, Role, Store, Trust, Verifier, defects};

fn content(name: &str) -> Content {
    // Cargo runs tests in the package's folder. A path that is compiled in goes stale when checkouts share a cache.
    let path = format!("../../tests/security/stores/files/{name}");
    Store::file("file", path).with_passwords([Password::new("password", Some("key-secret"))]).read().unwrap()
}

#[allow(deprecated, reason = "ring is the provider that the program uses")]
fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn damage(bytes: &mut [u8], changes: &[(Index, u8)]) {
    changes.iter().for_each(|(place, bits)| *place.get_mut(bytes) ^= bits);
}

fn config(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

proptest! {
    #![proptest_config(config(2000))]

    #[test]
    fn a_damaged_certificate_is_refused_with_a_printable_cause(
        change in (any::<Index>(), 1..=u8::MAX),
        place in 1..3usize,
    ) {
        let mut chain = content("reversed.crt").certificates().unwrap();
        let verifier = Verifier::new(Trust::load(&content("root.crt")).unwrap(), &provider());
        let verify = |chain: &[CertificateDer<'_>]| {
            verifier.verify_chain(&chain[2], &chain[1..2], Role::Client, UnixTime::now())
        };
        prop_assert!(verify(&chain).is_ok());
        let mut bytes = chain[place].to_vec();
        damage(&mut bytes, &[change]);
        defects(&bytes);
        chain[place] = bytes.into();
        prop_assert!(!verify(&chain).unwrap_err().to_string().contains(char::is_control));
    }

    #[test]
    fn a_damaged_key_causes_no_panic(
        name in prop::sample::select(&["key.der", "legacy-aes.key", "self-version1.pem", "root.der", "real-key.jks"][..]),
        changes in prop::collection::vec(any::<(Index, u8)>(), 1..4),
    ) {
        let mut key = content(name);
        damage(&mut key.bytes, &changes);
        let _ = Identity::load(&content("leaf.crt"), Some(Ok(&key)), &provider());
        let _ = Trust::load(&key);
    }
}

#[test]
fn a_pkcs12_file_with_changed_content_is_refused() {
    let mut store = content("no-password.p12");
    store.store.passwords.clear();
    assert!(store.certificates().is_ok());
    // This byte belongs to the encrypted key, which a truststore never decrypts.
    let place = store.bytes.len() - 500;
    store.bytes[place] ^= 1;
    assert!(store.certificates().is_err());
}
