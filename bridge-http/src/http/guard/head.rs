//! Validates a request head, which is the request line and the headers (RFC 9112), and rejects anything ambiguous.

use std::time::Duration;

use super::chunked::ChunkState;

/// The longest cursor in a URL or a header. It holds 2,000 partitions at any offsets, and usually over 5,000.
pub(crate) const CURSOR_BYTES_MAX: usize = 32 * 1024;

/// The reason why a request is rejected before routing. The connection is closed after the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The request is not HTTP, or is ambiguous.
    Malformed(&'static str),
    /// A method that is never served: TRACE, CONNECT.
    Method,
    /// The request line and headers did not arrive in time.
    Slow,
    /// The target is too long.
    TargetTooLong,
    /// The headers are too many or too large.
    HeadersTooLarge,
    /// Another major version of HTTP.
    Version,
}

/// The limits of a connection. The bridge's settings of the same names describe them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub head_bytes_max: usize,
    pub target_bytes_max: usize,
    pub headers_max: usize,
    pub head_timeout: Duration,
    pub body_timeout: Duration,
    pub idle_timeout: Duration,
    pub write_timeout: Duration,
}

impl Limits {
    /// Returns the limits for a request that begins with `bytes`. A read may have one cursor in its target, and another
    /// in `Last-Event-ID`.
    fn for_request(self, bytes: &[u8]) -> Self {
        let more = if is_read(bytes) { CURSOR_BYTES_MAX } else { 0 };
        Self { head_bytes_max: self.head_bytes_max + 2 * more, target_bytes_max: self.target_bytes_max + more, ..self }
    }
}

fn is_read(request: &[u8]) -> bool {
    [&b"GET /v1/streams/"[..], b"HEAD /v1/streams/"].iter().any(|start| request.starts_with(start))
}

/// Percent-encodes the comparisons and double quotes in the query of a read, which curl and Python send as they were
/// typed. Returns `None` if the head has none.
pub(super) fn with_encoded_operators(head: &[u8]) -> Option<Vec<u8>> {
    let target = is_read(head).then(|| head.split(|byte| *byte == b' ').nth(1))??;
    let end = head.iter().position(|byte| *byte == b' ')? + 1 + target.len();
    let query = &target[target.iter().position(|byte| *byte == b'?')?..];
    query.iter().find(|byte| b"<>\"".contains(byte))?;
    let mut encoded = head[..end - query.len()].to_vec();
    for byte in query {
        encoded.extend_from_slice(match byte {
            b'<' => b"%3C",
            b'>' => b"%3E",
            b'"' => b"%22",
            _ => std::slice::from_ref(byte),
        });
    }
    encoded.extend_from_slice(&head[end..]);
    Some(encoded)
}

/// Where the body of a request ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    /// A POST, PUT or PATCH without a length. According to RFC 9112 it has no body, but the client may still send one.
    Unspecified,
    Length(u64),
    Chunked(ChunkState),
}

/// Returns the length of the head, or `None` if it is incomplete. The first `seen` bytes have already been searched.
///
/// # Errors
/// The bytes so far are already invalid or too long.
pub(super) fn end(bytes: &[u8], seen: usize, limits: Limits) -> Result<Option<usize>, Refusal> {
    let limits = limits.for_request(bytes);
    for (at, _) in bytes.iter().enumerate().skip(seen).filter(|(_, byte)| byte.is_ascii_control()) {
        if bytes[at] == b'\n' {
            if at == 0 || bytes[at - 1] != b'\r' {
                return Err(Refusal::Malformed("a request line or header ends without CR"));
            }
            if bytes[..at].ends_with(b"\r\n\r") {
                return if at < limits.head_bytes_max { Ok(Some(at + 1)) } else { Err(Refusal::HeadersTooLarge) };
            }
        } else if !matches!(bytes[at], b'\r' | b'\t') {
            return Err(Refusal::Malformed("the request line or a header has a control character"));
        }
    }
    let line = bytes.len().min(limits.head_bytes_max);
    // 64 bytes allow for the method, the spaces and the version.
    if bytes.len() > limits.target_bytes_max + 64 && !bytes[..line].contains(&b'\n') {
        return Err(Refusal::TargetTooLong);
    }
    if bytes.len() >= limits.head_bytes_max { Err(Refusal::HeadersTooLarge) } else { Ok(None) }
}

/// Validates a complete head, including the final empty line. The syntax is left to httparse, which hyper uses too.
///
/// # Errors
/// The reason for rejecting it.
pub(super) fn validate(head: &[u8], limits: Limits) -> Result<Framing, Refusal> {
    let limits = limits.for_request(head);
    let lines = memchr::memchr_iter(b'\n', head).count();
    let mut headers = vec![httparse::EMPTY_HEADER; lines.min(limits.headers_max)];
    let mut request = httparse::Request::new(&mut headers);
    let parsed = request.parse(head);
    let (method, target) = (request.method.unwrap_or_default(), request.path.unwrap_or_default());
    if let Err(error) = parsed {
        return Err(refusal(error, head.get(method.len() + target.len() + 2..).unwrap_or_default()));
    }
    check_target(method, target, limits)?;
    let is_http_1_0 = request.version == Some(0);
    // The first and the second value of a header.
    let values = |name: &str| {
        let mut named = request.headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
        (named.next().map(|header| header.value), named.next())
    };
    if !matches!((values("host"), is_http_1_0), ((Some(_), None), _) | ((None, _), true)) {
        return Err(Refusal::Malformed("there must be one host header"));
    }
    match (values("content-length"), values("transfer-encoding")) {
        ((_, Some(_)), _) => Err(Refusal::Malformed("there is more than one content-length")),
        ((Some(_), _), (Some(_), _)) => Err(Refusal::Malformed("both content-length and transfer-encoding are given")),
        ((Some(length), _), _) => content_length(length).map(Framing::Length),
        (_, (Some(coding), None)) if !is_http_1_0 && coding.eq_ignore_ascii_case(b"chunked") => {
            Ok(Framing::Chunked(ChunkState::Size))
        }
        (_, (Some(_), _)) => Err(Refusal::Malformed("the only transfer-encoding is chunked, once, in HTTP/1.1")),
        _ if matches!(method, "POST" | "PUT" | "PATCH") => Ok(Framing::Unspecified),
        _ => Ok(Framing::Length(0)),
    }
}

/// Names an error of the syntax. hyper would respond to it without a body. `version` follows the target.
fn refusal(error: httparse::Error, version: &[u8]) -> Refusal {
    Refusal::Malformed(match error {
        httparse::Error::TooManyHeaders => return Refusal::HeadersTooLarge,
        httparse::Error::Version if version.starts_with(b"HTTP/") => return Refusal::Version,
        httparse::Error::HeaderName => "a header is folded, has no colon, or has an invalid character in its name",
        httparse::Error::HeaderValue | httparse::Error::NewLine => {
            "a line has a CR without LF, or text after the version"
        }
        _ => "the request line is not METHOD TARGET VERSION, with a percent-encoded target",
    })
}

fn check_target(method: &str, target: &str, limits: Limits) -> Result<(), Refusal> {
    // RFC 3986 allows these in a path or query.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/?[]@!$&'()*+,;=%".contains(&byte);
    if matches!(method, "TRACE" | "CONNECT") {
        Err(Refusal::Method)
    } else if target.len() > limits.target_bytes_max {
        Err(Refusal::TargetTooLong)
    } else if !target.bytes().all(is_allowed) {
        Err(Refusal::Malformed("the target has a character that must be percent-encoded"))
    } else if target.starts_with('/') || target.starts_with("http://") || (method, target) == ("OPTIONS", "*") {
        Ok(())
    } else {
        Err(Refusal::Malformed("the target is not a path"))
    }
}

fn content_length(value: &[u8]) -> Result<u64, Refusal> {
    let digits = !value.is_empty() && value.len() <= 18 && value.iter().all(u8::is_ascii_digit);
    let number = if digits { str::from_utf8(value).ok().and_then(|text| text.parse().ok()) } else { None };
    number.ok_or(Refusal::Malformed("the content-length is not a number"))
}
