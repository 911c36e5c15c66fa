//! Does for a connection what hyper does not: it refuses framing that parsers read differently, explains each refusal in
//! a problem document, and limits every wait. `server/tests.rs` sends the same bytes to hyper alone, and fails if hyper
//! would respond as the guard does.
//!
//! A request head is passed on only when it is complete and unambiguous and the previous response has been sent. A
//! proxy and the bridge therefore cannot disagree about where a request ends. A rejected head is replaced by a
//! placeholder, and [`Exchange`] makes the service respond to it with the error, so that the error is an ordinary
//! response in the right order.
//!
//! A client that has closed its sending side still gets its response, because hyper sees the end of the stream only
//! afterwards.
//!
//! Bodies pass through as they arrive. The guard tracks their length or chunks, and reports a malformed body as a read
//! error.

mod chunked;
mod exchange;
mod head;
mod response_body;
mod stream;

pub(crate) use exchange::Exchange;
pub(crate) use head::{CURSOR_BYTES_MAX, Limits, Refusal};
pub(crate) use response_body::ResponseBody;
pub(crate) use stream::GuardedStream;

#[cfg(test)]
mod tests;
