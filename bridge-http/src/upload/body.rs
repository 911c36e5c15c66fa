//! The body of an upload, which notes how long its client has been silent.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::time::Instant;

use crate::http::{body, error::Problem};

pub(crate) struct UploadBody {
    /// `None` after the end or an error.
    pieces: Option<BodyDataStream>,
    waiting_since: Option<Instant>,
}

impl UploadBody {
    pub(crate) fn new(body: Option<Body>) -> Self {
        Self { pieces: body.map(Body::into_data_stream), waiting_since: None }
    }

    /// Returns the next bytes, or `None` at the end. The future can be dropped without losing any.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let Some(pieces) = &mut self.pieces else { return Ok(None) };
        self.waiting_since.get_or_insert_with(Instant::now);
        let piece = pieces.next().await.transpose().map_err(|error| body::failed(&error));
        self.waiting_since = None;
        if !matches!(piece, Ok(Some(_))) {
            self.pieces = None;
        }
        piece
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.pieces.is_none()
    }

    /// How long the bridge has been waiting for the next bytes.
    pub(super) fn silence(&self) -> Duration {
        self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) async fn discard(&mut self) {
        while let Ok(Some(_)) = self.next().await {}
    }
}
