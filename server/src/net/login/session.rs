//! The lifetime of an authentication (KIP-368). It is checked when a request arrives, so it needs no timer.

use std::time::Duration;

use tokio::time::Instant;

use crate::{api::is_sasl_handshake, auth::sasl::Mechanism, net::frame::LOGIN_FRAME_BYTES_MAX};

/// A client may re-authenticate at most once in this period, as in Kafka.
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The deadlines of an authenticated connection.
#[derive(Debug, Default)]
pub(in crate::net) struct Session {
    /// The time at which the client's certificate must be verified again.
    pub certificate_deadline: Option<Instant>,
    /// The end of the certificate's validity, in milliseconds since the epoch.
    pub certificate_expires_ms: Option<i64>,
    /// The mechanism of a SASL login that expires, and the time by which it must be repeated.
    pub sasl: Option<(Mechanism, Instant)>,
    last_reauthentication: Option<Instant>,
}

/// What a connection does with a request.
pub(in crate::net) enum SessionCheck {
    Serve,
    Reauthenticate,
    Expired,
}

impl Session {
    /// Checks the SASL login for a request that arrived at `now`.
    pub fn check(&mut self, frame: &[u8], now: Instant) -> SessionCheck {
        let Some((_, deadline)) = self.sasl else { return SessionCheck::Serve };
        if is_sasl_handshake(frame)
            && frame.len() <= LOGIN_FRAME_BYTES_MAX
            && self.last_reauthentication.is_none_or(|last| now >= last + REAUTHENTICATION_INTERVAL_MIN)
        {
            self.last_reauthentication = Some(now);
            return SessionCheck::Reauthenticate;
        }
        if now < deadline { SessionCheck::Serve } else { SessionCheck::Expired }
    }
}
