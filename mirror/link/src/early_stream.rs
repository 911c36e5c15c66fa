//! A stream that can be written before the other side has accepted it, which saves a round trip.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::io::{AsyncRead, ReadBuf, ReadHalf};

use crate::{
    error::{LinkError, Result},
    host::Wire,
    message::{receive_reply, send},
};

enum Reader {
    BeforeReply(BoxFuture<'static, Result<ReadHalf<Wire>>>),
    Accepted(ReadHalf<Wire>),
    Refused(LinkError),
}

/// Sends a request. The first read takes the reply, and fails with the reason of a refusal.
pub(crate) async fn ask_ahead(mut wire: Wire, encoded: Vec<u8>) -> Result<Wire> {
    send(&mut wire, encoded).await?;
    let (mut reader, writer) = tokio::io::split(wire);
    let reply = async move { receive_reply(&mut reader).await.map(|_| reader) };
    Ok(Box::new(tokio::io::join(Reader::BeforeReply(reply.boxed()), writer)))
}

impl AsyncRead for Reader {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            match &mut *self {
                Self::BeforeReply(reply) => {
                    *self = ready!(reply.poll_unpin(cx)).map_or_else(Self::Refused, Self::Accepted);
                }
                Self::Accepted(reader) => return Pin::new(reader).poll_read(cx, buf),
                Self::Refused(error) => return Poll::Ready(Err(io::Error::other(error.clone()))),
            }
        }
    }
}
