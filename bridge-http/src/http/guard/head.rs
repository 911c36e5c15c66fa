//! Validates a request head, which is the request line and the headers (RFC 9112), and rejects anything ambiguous.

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

/// The limits on the request line and the headers.
#[derive(Debug, Clone, Copy)]
pub(super) struct HeadLimits {
    pub(super) head_bytes_max: usize,
    pub(super) target_bytes_max: usize,
    pub(super) headers_max: usize,
}

impl HeadLimits {
    /// Returns the limits for a request that begins with `bytes`. A read may have one cursor in its target, and another
    /// in `Last-Event-ID`.
    fn for_request(self, bytes: &[u8]) -> Self {
        let is_read = [&b"GET /v1/streams/"[..], b"HEAD /v1/streams/"].iter().any(|start| bytes.starts_with(start));
        let more = if is_read { CURSOR_BYTES_MAX } else { 0 };
        Self { head_bytes_max: self.head_bytes_max + 2 * more, target_bytes_max: self.target_bytes_max + more, ..self }
    }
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
pub(super) fn end(bytes: &[u8], seen: usize, limits: HeadLimits) -> Result<Option<usize>, Refusal> {
    let limits = limits.for_request(bytes);
    for at in seen..bytes.len() {
        if bytes[at] == b'\n' {
            if at == 0 || bytes[at - 1] != b'\r' {
                return Err(Refusal::Malformed("a request line or header ends without CR"));
            }
            if bytes[..at].ends_with(b"\r\n\r") {
                return if at < limits.head_bytes_max { Ok(Some(at + 1)) } else { Err(Refusal::HeadersTooLarge) };
            }
        } else if bytes[at].is_ascii_control() && !matches!(bytes[at], b'\r' | b'\t') {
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

/// Validates a complete head, including the final empty line.
///
/// # Errors
/// The reason for rejecting it.
pub(super) fn validate(head: &[u8], limits: HeadLimits) -> Result<Framing, Refusal> {
    let limits = limits.for_request(head);
    let text = &head[..head.len().saturating_sub(4)];
    let mut lines = Lines(Some(text));
    let line = lines.next().unwrap_or(Ok(&[]))?;
    let (method, http_1_0) = request_line(line, limits)?;
    let (mut headers, mut hosts) = (0, 0);
    let (mut length, mut chunked) = (None, false);
    for line in lines {
        let (name, value) = header(line?)?;
        headers += 1;
        if headers > limits.headers_max {
            return Err(Refusal::HeadersTooLarge);
        }
        if name.eq_ignore_ascii_case(b"host") {
            hosts += 1;
        } else if name.eq_ignore_ascii_case(b"content-length") {
            if length.replace(content_length(value)?).is_some() {
                return Err(Refusal::Malformed("there is more than one content-length"));
            }
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            if chunked || http_1_0 || !value.eq_ignore_ascii_case(b"chunked") {
                return Err(Refusal::Malformed("the only transfer-encoding is chunked, once, in HTTP/1.1"));
            }
            chunked = true;
        }
    }
    if hosts > 1 || hosts == 0 && !http_1_0 {
        return Err(Refusal::Malformed("there must be one host header"));
    }
    match (length, chunked) {
        (Some(_), true) => Err(Refusal::Malformed("both content-length and transfer-encoding are given")),
        (None, true) => Ok(Framing::Chunked(ChunkState::START)),
        (Some(length), false) => Ok(Framing::Length(length)),
        (None, false) if matches!(method, b"POST" | b"PUT" | b"PATCH") => Ok(Framing::Unspecified),
        (None, false) => Ok(Framing::Length(0)),
    }
}

/// Validates the request line. Returns the method, and whether the version is HTTP/1.0.
fn request_line(line: &[u8], limits: HeadLimits) -> Result<(&[u8], bool), Refusal> {
    let mut parts = line.split(|byte| *byte == b' ');
    let (Some(method), Some(target), Some(version), None) = (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(Refusal::Malformed("the request line is not METHOD TARGET VERSION"));
    };
    let http_1_0 = match version {
        b"HTTP/1.1" => false,
        b"HTTP/1.0" => true,
        _ if version.starts_with(b"HTTP/") => return Err(Refusal::Version),
        _ => return Err(Refusal::Malformed("the request line names no version of HTTP")),
    };
    if method.is_empty() || !method.iter().all(|byte| is_token(*byte)) {
        return Err(Refusal::Malformed("the method contains an invalid character"));
    }
    if matches!(method, b"TRACE" | b"CONNECT") {
        return Err(Refusal::Method);
    }
    if target.len() > limits.target_bytes_max {
        return Err(Refusal::TargetTooLong);
    }
    if !target.iter().all(|byte| is_target(*byte)) {
        return Err(Refusal::Malformed("the target has a character that must be percent-encoded"));
    }
    let known = target.starts_with(b"/") || target.starts_with(b"http://") || (target == b"*" && method == b"OPTIONS");
    if known { Ok((method, http_1_0)) } else { Err(Refusal::Malformed("the target is not a path")) }
}

fn header(line: &[u8]) -> Result<(&[u8], &[u8]), Refusal> {
    if line.first().is_some_and(|byte| matches!(byte, b' ' | b'\t')) {
        return Err(Refusal::Malformed("a header is folded over two lines"));
    }
    let Some(colon) = line.iter().position(|byte| *byte == b':') else {
        return Err(Refusal::Malformed("a header has no colon"));
    };
    let (name, value) = (&line[..colon], &line[colon + 1..]);
    if name.is_empty() || !name.iter().all(|byte| is_token(*byte)) {
        return Err(Refusal::Malformed("a header's name contains an invalid character"));
    }
    Ok((name, value.trim_ascii()))
}

fn content_length(value: &[u8]) -> Result<u64, Refusal> {
    let digits = !value.is_empty() && value.len() <= 18 && value.iter().all(u8::is_ascii_digit);
    let number = if digits { str::from_utf8(value).ok().and_then(|text| text.parse().ok()) } else { None };
    number.ok_or(Refusal::Malformed("the content-length is not a number"))
}

fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// Whether RFC 3986 allows the byte in a path or query.
fn is_target(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~:/?[]@!$&'()*+,;=%".contains(&byte)
}

/// Splits text at CRLF. A CR without LF is an error.
struct Lines<'a>(Option<&'a [u8]>);

impl<'a> Iterator for Lines<'a> {
    type Item = Result<&'a [u8], Refusal>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = self.0?;
        let Some(at) = rest.iter().position(|byte| *byte == b'\r') else {
            self.0 = None;
            return Some(Ok(rest));
        };
        if rest.get(at + 1) == Some(&b'\n') {
            self.0 = Some(&rest[at + 2..]);
            Some(Ok(&rest[..at]))
        } else {
            self.0 = None;
            Some(Err(Refusal::Malformed("the request line or a header has a CR without LF")))
        }
    }
}
