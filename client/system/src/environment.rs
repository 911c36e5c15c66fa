//! The wall clock and the random numbers of a client, a bridge or a mirror.

use std::{fmt, panic::RefUnwindSafe, sync::Arc, time::SystemTime};

use crate::Random;

/// A wall clock and a source of random numbers. The default is the machine's, and clones share their state.
#[derive(Clone, Default)]
pub struct Environment {
    clock: Option<Arc<dyn Fn() -> i64 + Send + Sync + RefUnwindSafe>>,
    random: Random,
}

impl Environment {
    /// `clock` returns the milliseconds since 1970. Nonces, salts and keys never come from `random`.
    pub fn new(clock: impl Fn() -> i64 + Send + Sync + RefUnwindSafe + 'static, random: Random) -> Self {
        Self { clock: Some(Arc::new(clock)), random }
    }

    /// Returns the milliseconds since 1970, or 0 for an earlier time. The clock may jump in either direction.
    pub fn now_ms(&self) -> i64 {
        self.clock.as_ref().map_or_else(machine_ms, |clock| clock()).max(0)
    }

    /// Returns the source of jitter and of names.
    pub fn random(&self) -> &Random {
        &self.random
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").field("random", &self.random).finish_non_exhaustive()
    }
}

/// Returns the machine's time in milliseconds since 1970, which is negative before that.
#[allow(clippy::disallowed_methods, reason = "this module wraps the operating system's API")]
pub fn machine_ms() -> i64 {
    match SystemTime::now().duration_since(SystemTime::UNIX_EPOCH) {
        Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
        Err(before) => -i64::try_from(before.duration().as_millis()).unwrap_or(i64::MAX),
    }
}
