//! Encrypts the secrets that are stored in a topic, so that reading the topic is not enough to get them.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
    hmac,
    rand::{SystemRandom, generate},
};

use crate::Secret;

impl Secret {
    fn sealing_key(&self) -> Option<LessSafeKey> {
        let extracted = Salt::new(HKDF_SHA256, b"tidemark sealed keys").extract(self.expose().as_bytes());
        Some(LessSafeKey::new(UnboundKey::from(extracted.expand(&[], &CHACHA20_POLY1305).ok()?)))
    }

    /// Encrypts under a key that is derived from this secret. It fails if the system has no random numbers.
    pub fn seal(&self, plain: &[u8]) -> Option<String> {
        let (nonce, mut sealed): ([u8; NONCE_LEN], _) = (generate(&SystemRandom::new()).ok()?.expose(), plain.to_vec());
        self.sealing_key()?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut sealed)
            .ok()?;
        Some(URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat()))
    }

    /// Reverses [`Self::seal`], unless another secret has sealed the text.
    pub fn open(&self, sealed: &str) -> Option<Vec<u8>> {
        let mut bytes = URL_SAFE_NO_PAD.decode(sealed).ok()?;
        let (nonce, rest) = bytes.split_first_chunk_mut()?;
        Some(self.sealing_key()?.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), rest).ok()?.to_vec())
    }

    /// Derives the secret under which a core seals for one edge. It reveals neither the core's nor another edge's.
    #[must_use]
    pub fn for_edge(&self, name: &str) -> Self {
        let key =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"tidemark secrets of edges"), self.expose().as_bytes());
        URL_SAFE_NO_PAD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), name.as_bytes())).into()
    }
}
