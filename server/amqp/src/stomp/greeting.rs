//! CONNECT: the version, the login and the heartbeats.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_server_gateway::{Buffered, Logins, Visit};

use super::{
    frame::{Frame, Scanner, Version, write_error, write_frame},
    state::Stomp,
};
use crate::{
    connection::{Greeted, NO_PLACE, Wire, exchange},
    fault::{ILLEGAL, INVALID, LIMIT, UNSUPPORTED},
    links::{Client, Login, Services},
};

const VERSIONS: [(&str, Version); 3] = [("1.2", Version::V12), ("1.1", Version::V11), ("1.0", Version::V10)];
const HEARTBEAT_MS_MIN: u32 = 500;
const BODY_BYTES_MAX: usize = 1024;

pub(crate) async fn greet(
    services: &Arc<Services>,
    visit: &Visit,
    logins: &dyn Logins,
    stream: &mut Buffered,
    out: &mut Vec<u8>,
) -> Greeted {
    let greeted: Greeted = async {
        let mut scanner = Scanner::default();
        let Some(bytes) = exchange(stream, out, |stream| scanner.len(&mut stream.input, BODY_BYTES_MAX)).await? else {
            return Ok(None);
        };
        let frame = Frame::parse(&bytes, Version::V10)?;
        ILLEGAL.unless(matches!(frame.command, "CONNECT" | "STOMP"), "the first frame must be CONNECT or STOMP")?;
        LIMIT.unless(visit.has_place, NO_PLACE)?;
        let is_accepted = |(name, _): &(&str, _)| {
            frame.get("accept-version").unwrap_or("1.0").split(',').any(|own| own.trim() == *name)
        };
        let (name, version) = VERSIONS
            .into_iter()
            .find(is_accepted)
            .ok_or_else(|| UNSUPPORTED.because("the broker has the versions 1.0, 1.1 and 1.2"))?;
        let interval =
            |text: &str| text.trim().parse().ok().map(|ms: u32| if ms == 0 { 0 } else { ms.max(HEARTBEAT_MS_MIN) });
        let asked = frame.get("heart-beat").filter(|_| version > Version::V10).unwrap_or("0,0").split_once(',');
        let (sends_ms, wants_ms) = asked
            .and_then(|(sends, wants)| interval(sends).zip(interval(wants)))
            .ok_or_else(|| INVALID.because("heart-beat must be two numbers"))?;
        let [user, password, id] = ["login", "passcode", "client-id"].map(|name| frame.get(name).unwrap_or_default());
        let client =
            Client::new(services, Login::of(services, logins, (user, password.as_bytes()), visit.address).await?, id)?;
        let session = format!("{:x}", services.cluster.client.environment().random().u64());
        let headers = [
            ("version", name),
            ("session", &session),
            ("server", concat!("Tidemark/", env!("CARGO_PKG_VERSION"))),
            ("heart-beat", &format!("{wants_ms},{sends_ms}")),
        ];
        write_frame("CONNECTED", &headers, &[], Version::V10, out);
        let [sends, wants] = [sends_ms, wants_ms].map(|ms| (ms > 0).then(|| Duration::from_millis(ms.into())));
        let (silence_max, heartbeat) = (sends.map(|time| time * 3), wants.map(|time| time * 4 / 5));
        Ok(Some(Box::new(move |stream, out| {
            Stomp::new(Wire::new(stream, out, client, silence_max, heartbeat), version, session).serve().boxed()
        }) as _))
    }
    .await;
    greeted.inspect_err(|fault| write_error(fault, None, Version::V10, out))
}
