//! The broker's side of a SCRAM exchange. The caller looks up the user's credential.

use subtle::ConstantTimeEq;

use super::{
    Credential, Mechanism, ScramError,
    attributes::{self, Attributes, base64},
};

/// The client's first message, which names the user.
#[derive(Debug)]
pub struct ClientFirst {
    user: String,
    nonce: String,
    /// The GS2 header, usually `n,,`.
    header: String,
    /// The message without the header.
    bare: String,
}

impl ClientFirst {
    /// Parses the message.
    ///
    /// # Errors
    /// The message is malformed, or it asks for channel binding, a delegation token or another user's identity.
    pub fn parse(message: &[u8]) -> Result<Self, ScramError> {
        let (binding, rest) = attributes::text(message)?.split_once(',').ok_or(ScramError::Malformed)?;
        let (authorization, bare) = rest.split_once(',').ok_or(ScramError::Malformed)?;
        if binding == "y" || binding.starts_with("p=") {
            return Err(ScramError::Unsupported("channel binding"));
        } else if binding != "n" {
            return Err(ScramError::Malformed);
        }
        let mut attributes = Attributes::new(bare);
        let user = attributes.user('n')?;
        let nonce = attributes.nonce()?.to_owned();
        attributes.finish()?;
        if !authorization.is_empty() && Attributes::new(authorization).user('a')? != user {
            return Err(ScramError::AuthorizationId);
        }
        Ok(Self { user, nonce, header: format!("n,{authorization},"), bare: bare.to_owned() })
    }

    /// Returns the name of the user, who is not authenticated yet.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Builds the server's first message. `random` must be at least 16 unpredictable bytes.
    pub fn challenge(self, mechanism: Mechanism, credential: Credential, random: &[u8]) -> (ServerExchange, Vec<u8>) {
        self.challenge_with_nonce(mechanism, credential, &attributes::nonce(random))
    }

    pub(super) fn challenge_with_nonce(
        self,
        mechanism: Mechanism,
        credential: Credential,
        server_nonce: &str,
    ) -> (ServerExchange, Vec<u8>) {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let challenge = format!("r={nonce},s={},i={}", base64(&credential.salt), credential.iterations);
        let message = challenge.clone().into_bytes();
        (ServerExchange { mechanism, credential, first: self, nonce, challenge }, message)
    }
}

/// An exchange that waits for the client's proof.
#[derive(Debug)]
pub struct ServerExchange {
    mechanism: Mechanism,
    credential: Credential,
    first: ClientFirst,
    /// The client's nonce followed by the server's.
    nonce: String,
    challenge: String,
}

impl ServerExchange {
    /// Returns the name of the user, who is not authenticated yet.
    pub fn user(&self) -> &str {
        self.first.user()
    }

    /// Verifies the client's final message and returns the server's final message.
    ///
    /// # Errors
    /// [`ScramError::Proof`] if the password is wrong, and other variants if the message is invalid.
    pub fn finish(self, client_final: &[u8]) -> Result<Vec<u8>, ScramError> {
        let (without_proof, proof) = attributes::text(client_final)?.rsplit_once(',').ok_or(ScramError::Malformed)?;
        let proof = Attributes::new(proof).base64('p')?;
        let mut attributes = Attributes::new(without_proof);
        if attributes.base64('c')? != self.first.header.as_bytes() {
            return Err(ScramError::Attribute('c'));
        }
        // librdkafka before 2.6.1 puts its own nonce in front of the combined one. That form still contains the whole
        // nonce of this exchange, so it cannot be replayed.
        let nonce = attributes.nonce()?;
        if nonce != self.nonce && nonce.strip_prefix(&self.first.nonce) != Some(&self.nonce) {
            return Err(ScramError::Nonce);
        }
        attributes.finish()?;
        if proof.len() != self.mechanism.key_len() {
            return Err(ScramError::Attribute('p'));
        }
        let transcript = format!("{},{},{without_proof}", self.first.bare, self.challenge);
        let client_key = self.mechanism.mask(&proof, &self.credential.stored_key, &transcript);
        if !bool::from(self.mechanism.hash(&client_key).ct_eq(&self.credential.stored_key)) {
            return Err(ScramError::Proof);
        }
        let signature = self.mechanism.hmac(&self.credential.server_key, transcript.as_bytes());
        Ok(format!("v={}", base64(&signature)).into_bytes())
    }
}
