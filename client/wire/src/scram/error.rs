//! The reasons why a SCRAM exchange fails.

/// A failed SCRAM exchange. No variant contains text that the peer sent, so all are safe to log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScramError {
    /// The message is too long, is not UTF-8, or is not a list of attributes.
    #[error("the SCRAM message is malformed")]
    Malformed,
    /// The named attribute is missing, out of order, repeated or has an invalid value.
    #[error("the SCRAM attribute '{0}' is missing, repeated or invalid")]
    Attribute(char),
    /// The peer requires the named feature.
    #[error("SCRAM with {0} is not supported")]
    Unsupported(&'static str),
    /// The client wants to act as another user.
    #[error("the authorization id differs from the user name")]
    AuthorizationId,
    /// The nonce is not the one of this exchange.
    #[error("the SCRAM nonce does not belong to this login")]
    Nonce,
    /// The server requires an iteration count that is unsafe or too expensive.
    #[error("the broker requires {0} SCRAM iterations, but only 4096 to 16384 are accepted")]
    Iterations(u32),
    /// The client's proof is wrong.
    #[error("the user name or password is wrong")]
    Proof,
    /// The server's signature is wrong.
    #[error("the broker could not prove that it knows the user's credential")]
    Signature,
}
