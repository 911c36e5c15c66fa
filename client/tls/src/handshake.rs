//! Carries the cause of a refusal from the verifier to the caller of the handshake.
//!
//! rustls derives the alert for the peer from the verifier's error, and only the error for the least specific alert has
//! room for a message. So the message takes another way.

use std::{cell::Cell, io};

tokio::task_local! {
    static REFUSAL: Cell<Option<Refusal>>;
}

/// The reason why a peer's certificate was refused, with the next step.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    error: rustls::Error,
    message: String,
}

impl Refusal {
    pub(crate) fn new(error: impl Into<rustls::Error>, message: String) -> Self {
        Self { error: error.into(), message }
    }

    /// Leaves the refusal for [`explained`], and returns the error for rustls.
    pub(crate) fn report(self) -> rustls::Error {
        let error = self.error.clone();
        // A handshake outside of `explained` fails all the same.
        let _ = REFUSAL.try_with(|slot| slot.set(Some(self)));
        error
    }
}

/// Runs a handshake that uses a [`Verifier`](crate::Verifier).
///
/// # Errors
/// `InvalidData` with a [`Refusal`] if the verifier has refused the peer; otherwise the error of the handshake.
pub async fn explained<T>(handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let refusal = |error| REFUSAL.with(Cell::take).map_or(error, |own| io::Error::new(io::ErrorKind::InvalidData, own));
    REFUSAL.scope(Cell::new(None), async { handshake.await.map_err(refusal) }).await
}
