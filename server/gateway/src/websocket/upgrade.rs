//! Recognises a request for WebSocket by its first byte, checks its origin, and answers it.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

use super::frames::Frames;
use crate::ByteStream;

/// Browsers send the cookies of all other ports of the host.
const HEAD_BYTES_MAX: usize = 32 << 10;
const HEADERS_MAX: usize = 100;
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const BAD_REQUEST: &str = "400 Bad Request";

/// Who may upgrade a connection. A client without `Origin`, or with the address that it has asked for, always may.
#[derive(Debug, Clone, Default)]
pub struct WebSocketRules {
    /// The names of the protocol.
    pub subprotocols: &'static [&'static str],
    /// The other origins as browsers write them, or `*`.
    pub origins: Vec<String>,
    /// Whether the pages on all ports of the requested host are allowed.
    pub allows_own_host: bool,
}

/// The status, and the cause.
type Refusal = (&'static str, String);

/// Returns the protocol's bytes, whether or not they come in frames. No protocol may begin with a `G`.
pub(crate) async fn accept(mut stream: Box<dyn ByteStream>, rules: &WebSocketRules) -> io::Result<Box<dyn ByteStream>> {
    let (mut head, mut searched) = (Vec::with_capacity(512), 0);
    let answer = loop {
        if !matches!(stream.read_buf(&mut head).await, Ok(1..)) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        } else if head[0] != b'G' {
            return Ok(Box::new(Begun { head, stream }));
        } else if let Some(end) = head[searched..].windows(4).position(|bytes| bytes == b"\r\n\r\n") {
            break rules.answer(head.drain(..searched + end + 4).as_slice());
        } else if head.len() > HEAD_BYTES_MAX {
            break Err(("431 Request Header Fields Too Large", "the HTTP request has more than 32 KiB".to_owned()));
        }
        searched = head.len().saturating_sub(3);
    };
    let response = answer.clone().unwrap_or_else(|(status, cause)| {
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nX-Content-Type-Options: nosniff\r\n\
             Sec-WebSocket-Version: 13\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{cause}\n",
            cause.len() + 1
        )
    });
    stream.write_all(response.as_bytes()).await?;
    stream.flush().await?;
    head.shrink_to_fit();
    answer.map(|_| Box::new(Frames::new(Begun { head, stream })) as _).map_err(|(_, cause)| io::Error::other(cause))
}

/// Splits off the port. The usual ones of HTTP count as none.
fn host_and_port(authority: &str) -> (String, &str) {
    let (host, port) = authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).unwrap_or((authority, ""));
    (host.to_ascii_lowercase(), if matches!(port, "80" | "443") { "" } else { port })
}

impl WebSocketRules {
    fn answer(&self, head: &[u8]) -> Result<String, Refusal> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        request.parse(head).map_err(|cause| (BAD_REQUEST, format!("the HTTP request is malformed: {cause}")))?;
        let values = |name: &'static str| {
            let named = request.headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
            named.flat_map(|header| str::from_utf8(header.value).unwrap_or_default().split(',')).map(str::trim)
        };
        let is_upgrade = request.method == Some("GET")
            && values("upgrade").any(|name| name.eq_ignore_ascii_case("websocket"))
            && values("sec-websocket-version").eq(["13"]);
        let Some(key) = values("sec-websocket-key").next().filter(|_| is_upgrade) else {
            let cause = "this port has no pages, and the request does not ask for version 13 of WebSocket; a proxy must pass \
                         on the headers Upgrade and Connection";
            return Err(("426 Upgrade Required", cause.to_owned()));
        };
        // A page cannot set either header.
        let host = values("x-forwarded-host").chain(values("host")).next().unwrap_or_default();
        if let Some(origin) = values("origin").find(|origin| !self.allows(origin, host)) {
            let [origin, host] = [origin, host].map(|text| text.escape_debug().to_string());
            let cause = format!(
                "pages of {origin:.200} may not use WebSocket at {host:.200}; add the origin to tidemark.http.allowed.origins, or \
                 let a proxy pass on the header Host with its port"
            );
            return Err(("403 Forbidden", cause));
        }
        let offered = || values("sec-websocket-protocol");
        let chosen = match offered().find(|name| self.subprotocols.iter().any(|own| own.eq_ignore_ascii_case(name))) {
            Some(name) => format!("Sec-WebSocket-Protocol: {name}\r\n"),
            None if offered().all(str::is_empty) => String::new(),
            None => return Err((BAD_REQUEST, format!("the subprotocol must be {}", self.subprotocols.join(" or ")))),
        };
        let proof = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, [key, KEY_SUFFIX].concat().as_bytes()));
        Ok(format!(
            "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Accept: {proof}\r\n{chosen}\r\n"
        ))
    }

    fn allows(&self, origin: &str, host: &str) -> bool {
        let is_own = origin.split_once("://").is_some_and(|(_, site)| {
            let (page, own) = (host_and_port(site), host_and_port(host));
            page.0 == own.0 && (self.allows_own_host || page.1 == own.1)
        });
        is_own || self.origins.iter().any(|allowed| allowed == "*" || allowed.eq_ignore_ascii_case(origin))
    }
}

/// A stream whose first bytes were read already.
struct Begun {
    head: Vec<u8>,
    stream: Box<dyn ByteStream>,
}

impl AsyncRead for Begun {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.head.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, into);
        }
        let len = self.head.len().min(into.remaining());
        into.put_slice(&self.head[..len]);
        self.head = self.head[len..].to_vec();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Begun {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
