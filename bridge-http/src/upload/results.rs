//! Passes the result lines from the task of an upload to its response.

use std::{io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{
        HeaderValue, StatusCode,
        header::{CONTENT_LENGTH, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::stream;
use tidemark_system::Mutex;
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

use super::Tally;
use crate::{
    bridge::spool::{Spool, SpoolSpace},
    http::{error::Problem, headers::X_ACCEL_BUFFERING},
};

/// How long a client has to read the last line of an aborted upload before the connection is closed.
const ABORT_DELAY: Duration = Duration::from_millis(500);

/// The results of one upload.
pub(crate) struct Results {
    pub(crate) tally: Tally,
    queue: Arc<Mutex<Queue>>,
    media_type: &'static str,
    /// Wakes the response's body, and closes when that is dropped.
    wake: mpsc::Sender<()>,
    /// The way to the request's handler and the other end of `wake`, until the response begins.
    unsent: Option<(oneshot::Sender<Response>, mpsc::Receiver<()>)>,
}

struct Queue {
    spool: Spool,
    /// Whether the response may end regularly after the lines.
    is_complete: Option<bool>,
}

impl Results {
    pub(super) fn new(space: SpoolSpace, media_type: &'static str, handler: oneshot::Sender<Response>) -> Self {
        let (wake, woken) = mpsc::channel(1);
        let queue = Arc::new(Mutex::new(Queue { spool: Spool::new(space), is_complete: None }));
        Self { tally: Tally::default(), queue, media_type, wake, unsent: Some((handler, woken)) }
    }

    /// Adds whole lines. They are discarded if the client is gone.
    pub(crate) fn push(&self, lines: &[u8]) {
        if !self.wake.is_closed() {
            self.queue.lock().spool.push(lines);
            let _ = self.wake.try_send(());
        }
    }

    /// Whether the client already has its status.
    pub(crate) fn has_begun(&self) -> bool {
        self.unsent.is_none()
    }

    pub(super) fn has_lines(&self) -> bool {
        self.queue.lock().spool.bytes > 0
    }

    /// See [`Spool::compact`].
    pub(super) fn compact(&self) -> Result<(), Problem> {
        self.queue.lock().spool.compact()
    }

    /// Sends the status 200 and the lines so far, and from now on each line at once.
    pub(super) fn begin_early(&mut self) {
        self.begin([(X_ACCEL_BUFFERING, "no")].into_response());
    }

    /// Ends the results. `error` is the ordinary response for the failure that has ended the upload.
    pub(super) fn end(&mut self, error: Option<Response>) {
        // After an early status, only an incomplete response can make HTTP libraries report the failure.
        self.queue.lock().is_complete = Some(error.is_none() || !self.has_begun());
        let _ = self.wake.try_send(());
        match error {
            Some(error) if self.tally.is_empty() => {
                if let Some((handler, _)) = self.unsent.take() {
                    let _ = handler.send(error);
                }
            }
            error => {
                let status = self.tally.failure().and_then(|status| StatusCode::from_u16(status).ok());
                let mut head = error.unwrap_or_else(|| status.unwrap_or(StatusCode::OK).into_response());
                self.tally.add_headers(head.headers_mut());
                head.headers_mut().insert(CONTENT_LENGTH, self.queue.lock().spool.bytes.into());
                self.begin(head);
            }
        }
    }

    /// Resolves when the response has been sent or dropped.
    pub(super) async fn sent(&self) {
        self.wake.closed().await;
    }

    fn begin(&mut self, mut head: Response) {
        let Some((handler, woken)) = self.unsent.take() else { return };
        head.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(self.media_type));
        let pieces = stream::try_unfold((Arc::clone(&self.queue), woken), |(queue, mut woken)| async move {
            io::Result::Ok(next_piece(&queue, &mut woken).await?.map(|piece| (piece, (queue, woken))))
        });
        let _ = handler.send(head.map(|_| Body::from_stream(pieces)));
    }
}

async fn next_piece(queue: &Mutex<Queue>, woken: &mut mpsc::Receiver<()>) -> io::Result<Option<Bytes>> {
    loop {
        let (piece, is_complete) = {
            let mut queue = queue.lock();
            (queue.spool.pop()?, queue.is_complete)
        };
        match is_complete {
            _ if !piece.is_empty() => return Ok(Some(piece)),
            Some(true) => return Ok(None),
            None if woken.recv().await.is_some() => {}
            Some(false) | None => {
                sleep(ABORT_DELAY).await;
                return Err(io::Error::other("the upload was aborted"));
            }
        }
    }
}
