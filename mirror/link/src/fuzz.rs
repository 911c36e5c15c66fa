//! Feeds arbitrary bytes to the parsers of the link. The fuzzer checks that they never panic.

use futures_util::FutureExt;

use crate::{
    config::check_service,
    message::{BYTES_MAX, Hello, Notice, Reply, Report, Request, SMALL_BYTES_MAX, receive},
    mux::{Side, State, UnreadBudget},
    proxy::Proxy,
    token::Token,
};

/// Reads a hello and the messages of the first stream, and the same bytes as a token and as a proxy's URL.
pub fn hello(bytes: &[u8]) {
    if let Some(Ok(hello)) = receive::<Hello>(&mut { bytes }, SMALL_BYTES_MAX).now_or_never() {
        let _ = hello.check();
    }
    receive::<Report>(&mut { bytes }, SMALL_BYTES_MAX).now_or_never();
    receive::<Notice>(&mut { bytes }, BYTES_MAX).now_or_never();
    let text = String::from_utf8_lossy(bytes);
    let _ = (Token::parse(&text), Proxy::parse(&text, &text).map(|proxy| proxy.applies_to("10.0.0.1", 1)));
}

/// Reads the header of a stream, and its reply.
pub fn stream_header(bytes: &[u8]) {
    if let Some(Ok(Request::Service(request))) = receive(&mut { bytes }, BYTES_MAX).now_or_never() {
        let _ = check_service(&request.service);
    }
    receive::<Reply>(&mut { bytes }, BYTES_MAX).now_or_never();
}

/// Applies frames of the multiplexer.
pub fn frames(bytes: &[u8]) {
    let mut state = State::new(Side::Core, UnreadBudget::new(1 << 20));
    if state.receive(bytes, 1).is_ok() {
        state.transmit(2);
    }
}
