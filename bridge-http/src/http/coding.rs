//! Parses content codings (RFC 9110, section 8.4) and compresses responses. `body` decompresses requests. Event streams
//! are never compressed, because each idle stream would hold the memory of a codec.

use std::io::{self, Write};

use axum::http::{
    HeaderMap, HeaderValue,
    header::{ACCEPT_ENCODING, CONTENT_ENCODING, VARY},
};
use flate2::write::GzEncoder;
use tidemark_record::{Compression, compression::Deflater};
use tokio::task::yield_now;

/// A smaller body is sent in one packet either way.
const BYTES_MIN: usize = 1024;
/// The number of bytes that are compressed before the task yields, which takes about a millisecond.
const PIECE_BYTES: usize = 64 * 1024;
/// Both codecs gain little above it, and gzip takes twice the time.
const LEVEL: i32 = 3;

/// Parses the name of a coding. Clients often send a character set here by mistake; it counts as no coding.
pub(crate) fn by_name(name: &str) -> Option<Compression> {
    match name.trim().to_ascii_lowercase().as_str() {
        "identity" | "none" | "utf-8" | "utf8" => Some(Compression::None),
        "gzip" | "x-gzip" => Some(Compression::Gzip),
        "zstd" | "x-zstd" => Some(Compression::Zstd),
        _ => None,
    }
}

/// Returns the client's preferred coding. On a tie, the faster codec wins.
pub(crate) fn accepted(headers: &HeaderMap) -> Compression {
    let lines = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|line| line.to_str().ok());
    let (mut gzip, mut zstd) = (0.0, 0.0);
    for coding in lines.flat_map(|line| line.split(',')) {
        let mut parts = coding.split(';').map(str::trim);
        let codec = parts.next().and_then(by_name);
        let quality = parts.find_map(|part| part.strip_prefix("q=")).map_or(Some(1.0), |q| q.parse::<f32>().ok());
        match codec {
            Some(Compression::Gzip) => gzip = quality.unwrap_or(0.0),
            Some(Compression::Zstd) => zstd = quality.unwrap_or(0.0),
            _ => {}
        }
    }
    match (gzip > 0.0, zstd > 0.0) {
        (false, false) => Compression::None,
        (_, true) if zstd >= gzip => Compression::Zstd,
        _ => Compression::Gzip,
    }
}

/// Compresses a response body if that makes it smaller, and sets the headers accordingly.
pub(crate) async fn encode(codec: Compression, headers: &mut HeaderMap, body: Vec<u8>) -> Vec<u8> {
    headers.append(VARY, HeaderValue::from_static("accept-encoding"));
    if codec == Compression::None || body.len() < BYTES_MIN {
        return body;
    }
    match deflated(codec, &body).await {
        Some(deflated) => {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static(codec.name()));
            deflated
        }
        None => body,
    }
}

/// Compresses a body of unknown length at the fastest level.
pub(crate) enum StreamEncoder {
    Identity,
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl StreamEncoder {
    /// Sets the headers of the response.
    pub(crate) fn new(codec: Compression, headers: &mut HeaderMap) -> Self {
        headers.append(VARY, HeaderValue::from_static("accept-encoding"));
        let encoder = match codec {
            Compression::Gzip => Some(Self::Gzip(Box::new(GzEncoder::new(Vec::new(), flate2::Compression::fast())))),
            Compression::Zstd => zstd::Encoder::new(Vec::new(), 1).ok().map(Self::Zstd),
            _ => None,
        };
        headers.extend(encoder.as_ref().map(|_| (CONTENT_ENCODING, HeaderValue::from_static(codec.name()))));
        encoder.unwrap_or(Self::Identity)
    }

    /// Returns the output so far, which may be empty.
    pub(crate) fn encode(&mut self, piece: Vec<u8>, is_last: bool) -> io::Result<Vec<u8>> {
        Ok(std::mem::take(match self {
            Self::Identity => return Ok(piece),
            Self::Gzip(encoder) => {
                encoder.write_all(&piece)?;
                is_last.then(|| encoder.try_finish()).transpose()?;
                encoder.get_mut()
            }
            Self::Zstd(encoder) => {
                encoder.write_all(&piece)?;
                is_last.then(|| encoder.do_finish()).transpose()?;
                encoder.get_mut()
            }
        }))
    }
}

/// Returns `None` if the result would not be smaller.
async fn deflated(codec: Compression, body: &[u8]) -> Option<Vec<u8>> {
    let mut deflater = Deflater::new(codec, Some(LEVEL), body.len()).ok()?;
    for piece in body.chunks(PIECE_BYTES) {
        deflater.write(piece).ok()?;
        yield_now().await;
    }
    deflater.finish().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(text: &'static str) -> Compression {
        accepted(&HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(text))]))
    }

    #[test]
    fn the_best_coding_is_chosen() {
        assert_eq!(accepted(&HeaderMap::new()), Compression::None);
        for (text, codec) in [
            ("gzip, deflate", Compression::Gzip),
            ("deflate, gzip, br, zstd", Compression::Zstd),
            ("gzip;q=1.0, zstd;q=0.5", Compression::Gzip),
            ("X-GZIP", Compression::Gzip),
            ("br, identity", Compression::None),
            ("gzip;q=0, zstd;q=x", Compression::None),
        ] {
            assert_eq!(accepts(text), codec, "{text}");
        }
    }

    #[tokio::test]
    async fn a_response_is_compressed_only_if_it_shrinks() {
        let mut state = 1_u64;
        let noise: Vec<u8> = std::iter::repeat_with(|| {
            // The output of xorshift is incompressible.
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_be_bytes()[0]
        })
        .take(4000)
        .collect();
        for (body, smaller) in [(b"reading ".repeat(1000), true), (b"reading ".repeat(10), false), (noise, false)] {
            for codec in [Compression::Gzip, Compression::Zstd] {
                let mut headers = HeaderMap::new();
                let encoded = encode(codec, &mut headers, body.clone()).await;
                assert_eq!((encoded.len() < body.len(), headers.contains_key(CONTENT_ENCODING)), (smaller, smaller));
                assert_eq!(headers[VARY], "accept-encoding");
            }
        }
    }
}
