//! The client's side of a SCRAM exchange.

use subtle::ConstantTimeEq;

use super::{
    Credential, ITERATIONS, Mechanism, ScramError,
    attributes::{self, Attributes, base64},
};

/// The GS2 header for a login without channel binding and without an authorization id.
const HEADER: &str = "n,,";

/// An exchange that waits for the server's first message.
#[derive(Debug)]
pub struct ClientExchange {
    mechanism: Mechanism,
    nonce: String,
    /// The first message without its header.
    bare: String,
}

impl ClientExchange {
    /// Builds the client's first message. `random` must be at least 16 unpredictable bytes.
    pub fn start(mechanism: Mechanism, user: &str, random: &[u8]) -> (Self, Vec<u8>) {
        Self::start_with_nonce(mechanism, user, attributes::nonce(random))
    }

    pub(super) fn start_with_nonce(mechanism: Mechanism, user: &str, nonce: String) -> (Self, Vec<u8>) {
        let bare = format!("n={},r={nonce}", attributes::escape_user(user));
        let message = format!("{HEADER}{bare}").into_bytes();
        (Self { mechanism, nonce, bare }, message)
    }

    /// Builds the client's final message, and the signature that the server must respond with.
    ///
    /// # Errors
    /// The server's message is malformed, does not extend our nonce, or has an iteration count outside [`ITERATIONS`].
    pub fn prove(self, password: &[u8], server_first: &[u8]) -> Result<(ServerSignature, Vec<u8>), ScramError> {
        let challenge = attributes::text(server_first)?;
        let mut attributes = Attributes::new(challenge);
        let nonce = attributes.nonce()?;
        let salt = attributes.base64('s')?;
        let iterations = attributes.value('i')?.parse().map_err(|_| ScramError::Attribute('i'))?;
        attributes.finish()?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(ScramError::Nonce);
        }
        if !ITERATIONS.contains(&iterations) {
            return Err(ScramError::Iterations(iterations));
        }
        let mechanism = self.mechanism;
        let salted = mechanism.salted_password(password, &salt, iterations);
        let credential = Credential::from_salted_password(mechanism, &salted, &salt, iterations);
        let without_proof = format!("c={},r={nonce}", base64(HEADER.as_bytes()));
        let transcript = format!("{},{challenge},{without_proof}", self.bare);
        let proof = mechanism.mask(&mechanism.client_key(&salted), &credential.stored_key, &transcript);
        let signature = ServerSignature(mechanism.hmac(&credential.server_key, transcript.as_bytes()));
        Ok((signature, format!("{without_proof},p={}", base64(&proof)).into_bytes()))
    }
}

/// The signature by which the server proves that it has the user's credential.
pub struct ServerSignature(Vec<u8>);

impl ServerSignature {
    /// Checks the server's final message.
    ///
    /// # Errors
    /// The message is malformed, reports a failure, or has another signature.
    pub fn verify(self, server_final: &[u8]) -> Result<(), ScramError> {
        if server_final.starts_with(b"e=") {
            return Err(ScramError::Proof);
        }
        let mut attributes = Attributes::new(attributes::text(server_final)?);
        let signature = attributes.base64('v')?;
        attributes.finish()?;
        bool::from(signature.ct_eq(&self.0)).then_some(()).ok_or(ScramError::Signature)
    }
}
