//! The body of an endless response. hyper would take half a megabyte of it for a client that does not read.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

struct Unsent {
    bytes: Bytes,
    _turn: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Asks for each piece only when the one before it has been sent.
pub(crate) fn body(pieces: impl Stream<Item = Bytes> + Send + 'static) -> Body {
    Body::from_stream(stream::unfold((pieces.boxed(), Arc::new(Semaphore::new(1))), async |(mut pieces, turns)| {
        let _turn = turns.clone().acquire_owned().await.ok()?;
        let piece = Bytes::from_owner(Unsent { bytes: pieces.next().await?, _turn });
        Some((Ok::<_, !>(piece), (pieces, turns)))
    }))
}
