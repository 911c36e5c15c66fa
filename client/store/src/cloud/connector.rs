//! Carries the requests of `object_store` over the project's HTTP client, with limits on stalls and on sizes.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    Request, Response,
    body::{Body, Frame, SizeHint},
};
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};
use tidemark_web::{Authorities, Pool};
use tokio::sync::OnceCell;

use super::refusal::Refusal;
use crate::{
    StoreError,
    limits::check_size,
    progress::{Progress, STALL_MAX},
};

/// hyper queues up to 16 pieces, so they must be small for a slow link to show progress.
const PIECE_BYTES: usize = 8 << 10;
const ERROR_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Clone)]
pub(super) struct Connector(pub Authorities);

impl Connector {
    /// Returns a client for one server.
    pub fn client(&self) -> HttpClient {
        HttpClient::new(Service { authorities: self.0.clone(), pool: OnceCell::new() })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.client())
    }
}

/// The way to one server, which is the store or the source of its keys.
#[derive(Debug)]
struct Service {
    authorities: Authorities,
    pool: OnceCell<Pool>,
}

#[async_trait::async_trait]
impl HttpService for Service {
    /// The source of an error is a [`StoreError`] or a [`Refusal`]. `object_store` would keep a status only as text.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, body.collect().await?.to_bytes());
        let progress = Arc::new(Progress::start());
        let stalled = || Err(failed(&request, &io::Error::other(format!("there was no progress for {STALL_MAX:?}"))));
        match progress.watch(self.exchange(&request, &progress)).await.unwrap_or_else(stalled) {
            Ok(response) if response.status().is_success() => Ok(response.map(Into::into)),
            Ok(response) => Err(HttpError::new(HttpErrorKind::Unknown, Refusal::of(&response))),
            Err(error) => Err(HttpError::new(HttpErrorKind::Unknown, error)),
        }
    }
}

impl Service {
    async fn exchange(
        &self,
        request: &Request<Bytes>,
        progress: &Arc<Progress>,
    ) -> Result<Response<Bytes>, StoreError> {
        let pool = self.pool.get_or_try_init(|| async { Pool::new(request.uri(), &self.authorities) }).await;
        let pool = pool.map_err(|error| StoreError::refused(error.to_string()))?;
        let watched = || request.clone().map(|rest| reqwest::Body::wrap(Upload { rest, progress: progress.clone() }));
        let mut response = pool.send(watched).await.map_err(|error| failed(request, &error))?;
        progress.advance();
        let is_success = response.status().is_success();
        let announced = response.content_length().filter(|_| is_success).unwrap_or(0);
        check_size(announced)?;
        let mut body = Vec::with_capacity(announced as usize);
        let cut = |_| failed(request, &io::Error::other("the answer was cut off"));
        while (is_success || body.len() < ERROR_BYTES_MAX)
            && let Some(piece) = response.chunk().await.map_err(cut)?
        {
            progress.advance();
            check_size((body.len() + piece.len()) as u64)?;
            body.extend_from_slice(&piece);
        }
        Ok(Response::<reqwest::Body>::from(response).map(|_| body.into()))
    }
}

fn failed(request: &Request<Bytes>, error: &io::Error) -> StoreError {
    let server = request.uri().authority().map_or("", |authority| authority.as_str());
    if error.kind() == io::ErrorKind::InvalidData {
        return StoreError::refused(format!("TLS with {server} has failed: {error}"));
    }
    StoreError::unavailable(format!("the request to {server} has failed: {error}; check that server and the network"))
}

/// A body that reports progress whenever the connection takes more of it.
struct Upload {
    rest: Bytes,
    progress: Arc<Progress>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        self.progress.advance();
        let bytes = self.rest.len().min(PIECE_BYTES);
        Poll::Ready((bytes > 0).then(|| Ok(Frame::data(self.rest.split_to(bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
