//! Reads and decompresses a request body within its limits. `input` interprets it.

use axum::{
    body::{Body, HttpBody},
    http::{
        HeaderMap, HeaderValue,
        header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, TRANSFER_ENCODING},
    },
};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use tidemark_gateway::{MemoryBudget, Reservation};
use tidemark_record::{Compression, compression::CompressionError, inflate::Inflater};

use super::{
    coding,
    error::{Kind, Problem},
};

/// Bodies up to this size need no reservation, so small records get through even if large ones have used up the budget.
const FREE_BYTES: usize = 32 * 1024;
/// The number of bytes that are decompressed before the reservation grows.
const PIECE_BYTES: usize = 8 * 1024;

/// Enforces the size limit of each body and the memory budget of all large bodies.
#[derive(Debug)]
pub(crate) struct BodyLimits {
    bytes_max: usize,
    pub(crate) budget: MemoryBudget,
}

/// A body with its memory reservation.
#[derive(Debug)]
pub(crate) struct RequestBody {
    pub(crate) bytes: Bytes,
    _reservation: Reservation,
}

impl BodyLimits {
    pub(crate) fn new(bytes_max: usize, together_bytes_max: usize) -> Self {
        Self { bytes_max, budget: MemoryBudget::new(together_bytes_max).exempting(FREE_BYTES) }
    }

    pub(crate) fn for_tenant(&self, tenant: Option<std::sync::Arc<str>>) -> Self {
        Self { bytes_max: self.bytes_max, budget: self.budget.for_tenant(tenant) }
    }

    /// Reads a body to its end and decompresses it.
    ///
    /// # Errors
    /// The body is too large, too slow, malformed or in an unknown encoding, or the memory budget is used up.
    pub(crate) async fn take(&self, headers: &HeaderMap, body: Body) -> Result<RequestBody, Problem> {
        let codec = encoding(headers)?;
        let taken = self.collect(body).await?;
        if codec == Compression::None {
            return Ok(taken);
        }
        self.inflate(codec, &taken.bytes)
    }

    /// The output has its own reservation, which grows with it.
    fn inflate(&self, codec: Compression, bytes: &[u8]) -> Result<RequestBody, Problem> {
        let refused = |error| match error {
            CompressionError::TooLarge { .. } => too_large(self.bytes_max),
            CompressionError::Damaged { codec, .. } => {
                Problem::new(Kind::InvalidBody, format!("the body is not valid {codec}"))
            }
        };
        let mut inflater = Inflater::new(codec, bytes, self.bytes_max).map_err(refused)?;
        let (mut all, mut reservation, mut piece) = (BytesMut::new(), Reservation::default(), [0; PIECE_BYTES]);
        loop {
            let read = inflater.read(&mut piece).map_err(refused)?;
            if read == 0 {
                return Ok(RequestBody { bytes: all.freeze(), _reservation: reservation });
            }
            self.admit(all.len() + read, &mut reservation)?;
            all.extend_from_slice(&piece[..read]);
        }
    }

    /// Reads a body to its end, as it was sent.
    pub(crate) async fn collect(&self, body: Body) -> Result<RequestBody, Problem> {
        if body.size_hint().lower() > self.bytes_max as u64 {
            return Err(too_large(self.bytes_max));
        }
        let mut pieces = body.into_data_stream();
        let mut reservation = Reservation::default();
        let Some(first) = pieces.next().await else {
            return Ok(RequestBody { bytes: Bytes::new(), _reservation: reservation });
        };
        let first = first.map_err(|error| failed(&error))?;
        self.admit(first.len(), &mut reservation)?;
        let Some(second) = pieces.next().await else {
            return Ok(RequestBody { bytes: first, _reservation: reservation });
        };
        let mut all = BytesMut::from(first);
        let mut piece = second;
        loop {
            let bytes = piece.map_err(|error| failed(&error))?;
            self.admit(all.len() + bytes.len(), &mut reservation)?;
            all.extend_from_slice(&bytes);
            match pieces.next().await {
                Some(next) => piece = next,
                None => return Ok(RequestBody { bytes: all.freeze(), _reservation: reservation }),
            }
        }
    }

    /// Checks that a body may grow to `bytes`.
    fn admit(&self, bytes: usize, reservation: &mut Reservation) -> Result<(), Problem> {
        if bytes > self.bytes_max {
            return Err(too_large(self.bytes_max));
        }
        reservation.resize(&self.budget, bytes).map_err(|error| Problem::from(error).closing())
    }
}

/// The problem for a body, or a record of a bulk upload, above the limit.
pub(crate) fn too_large(bytes_max: usize) -> Problem {
    let detail =
        format!("the limit is {bytes_max} bytes, also after decompression; tidemark.http.body.bytes.max sets it");
    Problem::new(Kind::TooLarge, detail).member("bytes_max", bytes_max).closing()
}

/// Rejects a request without a length. HTTP treats its body as empty, which would silently write an empty record.
///
/// # Errors
/// The request has neither a length nor chunks.
pub(crate) fn must_have_length(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING) {
        return Ok(());
    }
    let detail = "send content-length (0 for an empty record), or transfer-encoding: chunked";
    Err(Problem::new(Kind::LengthRequired, detail).closing())
}

/// The codec that a body was sent in.
pub(crate) fn encoding(headers: &HeaderMap) -> Result<Compression, Problem> {
    let lines = headers.get_all(CONTENT_ENCODING).iter().map(|line| line.to_str().unwrap_or("?"));
    let mut codings =
        lines.flat_map(|line| line.split(',')).map(coding::by_name).filter(|coding| *coding != Some(Compression::None));
    match (codings.next(), codings.next()) {
        (None, _) => Ok(Compression::None),
        (Some(Some(codec)), None) => Ok(codec),
        _ => Err(Problem::new(Kind::UnsupportedEncoding, "one of gzip, zstd and identity may be used")
            .header(ACCEPT_ENCODING, HeaderValue::from_static("gzip, zstd"))
            .closing()),
    }
}

/// The problem for a body that timed out, is malformed, or whose client disconnected.
pub(crate) fn failed(error: &axum::Error) -> Problem {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(error);
    let mut kind = None;
    while let Some(error) = cause {
        kind = kind.or_else(|| error.downcast_ref::<std::io::Error>().map(std::io::Error::kind));
        cause = error.source();
    }
    let problem = match kind {
        Some(std::io::ErrorKind::TimedOut) => {
            Problem::new(Kind::SlowRequest, "the body took too long; tidemark.http.body.timeout.ms sets the limit")
        }
        _ => Problem::new(Kind::MalformedRequest, "the body is malformed or ends early"),
    };
    problem.closing()
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    fn pieces(bytes: usize, count: usize) -> Body {
        Body::from_stream(stream::iter((0..count).map(move |_| Ok::<_, std::io::Error>(Bytes::from(vec![7; bytes])))))
    }

    fn status(problem: Problem) -> u16 {
        axum::response::IntoResponse::into_response(problem).status().as_u16()
    }

    fn encoded(value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static(value))])
    }

    #[tokio::test]
    async fn bodies_are_limited_regardless_of_their_declared_length() {
        let budget = BodyLimits::new(1000, 1 << 20);
        let taken = budget.take(&HeaderMap::new(), pieces(100, 10)).await.unwrap();
        assert_eq!(taken.bytes.len(), 1000);
        assert_eq!(status(budget.take(&HeaderMap::new(), pieces(100, 11)).await.unwrap_err()), 413);
        assert_eq!(status(budget.take(&HeaderMap::new(), Body::from(vec![0; 1001])).await.unwrap_err()), 413);
        assert!(budget.take(&HeaderMap::new(), Body::empty()).await.unwrap().bytes.is_empty());
    }

    #[tokio::test]
    async fn bodies_are_inflated_up_to_the_bound() {
        let budget = BodyLimits::new(100_000, 1 << 20);
        for (name, codec) in [("gzip", Compression::Gzip), ("ZSTD", Compression::Zstd)] {
            let text = b"reading ".repeat(1000);
            let body = Body::from(codec.compress(&text, None).unwrap());
            assert_eq!(budget.take(&encoded(name), body).await.unwrap().bytes, text);
            let bomb = Body::from(codec.compress(&vec![0; 10_000_000], None).unwrap());
            assert_eq!(status(budget.take(&encoded(name), bomb).await.unwrap_err()), 413);
            assert_eq!(status(budget.take(&encoded(name), Body::from("no such bytes")).await.unwrap_err()), 400);
        }
        for name in ["identity", "none", "UTF-8", "identity, identity"] {
            assert_eq!(budget.take(&encoded(name), Body::from("x")).await.unwrap().bytes, "x", "{name}");
        }
        for name in ["br", "gzip, gzip", "", "x"] {
            assert_eq!(status(budget.take(&encoded(name), Body::from("x")).await.unwrap_err()), 415, "{name}");
        }
    }

    #[tokio::test]
    async fn only_large_bodies_use_the_memory_budget() {
        let budget = BodyLimits::new(1 << 20, 100_000);
        let held = budget.take(&HeaderMap::new(), pieces(10_000, 12)).await.unwrap();
        assert_eq!(status(budget.take(&HeaderMap::new(), pieces(10_000, 8)).await.unwrap_err()), 503);
        assert!(budget.take(&HeaderMap::new(), pieces(1000, 32)).await.is_ok());
        drop(held);
        assert!(budget.take(&HeaderMap::new(), pieces(10_000, 8)).await.is_ok());
    }

    #[tokio::test]
    async fn the_decompressed_size_counts_against_the_budget() {
        let budget = BodyLimits::new(1 << 20, 100_000);
        let small = Compression::Gzip.compress(&vec![0; 120_000], None).unwrap();
        assert!(small.len() < FREE_BYTES);
        let held = budget.take(&encoded("gzip"), Body::from(small.clone())).await.unwrap();
        assert_eq!(status(budget.take(&encoded("gzip"), Body::from(small.clone())).await.unwrap_err()), 503);
        drop(held);
        assert!(budget.take(&encoded("gzip"), Body::from(small)).await.is_ok());
    }
}
