//! A protocol as the gateway knows it: its name, its metrics and its warnings.

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use tidemark_system::{Mutex, shares::Shares};
use tokio::{sync::Semaphore, time::Instant};

use crate::{LocalCluster, Metric};

const WARNINGS_MAX: u32 = 20;
const WARNINGS_PERIOD: Duration = Duration::from_secs(10);

/// One protocol of one broker.
pub struct Protocol {
    /// The cluster.
    pub cluster: Arc<LocalCluster>,
    pub(crate) name: &'static str,
    pub(crate) connections: Metric,
    /// Counts the connections that the broker has refused or closed.
    pub closed: Metric,
    /// Counts the offsets that were gone before subscribers had read them.
    pub missed: Metric,
    /// The free places for connections, and what tenants hold of them.
    pub(crate) places: OnceLock<Arc<Semaphore>>,
    pub(crate) tenants: Shares,
    /// The start of the period, and the warnings in it.
    warnings: Mutex<(Instant, u32)>,
}

impl Protocol {
    /// `name` appears in the log and in losses, and `connections` is a gauge.
    pub fn new(
        cluster: Arc<LocalCluster>,
        name: &'static str,
        connections: Metric,
        closed: Metric,
        missed: Metric,
    ) -> Self {
        Self {
            cluster,
            name,
            connections,
            closed,
            missed,
            places: OnceLock::new(),
            tenants: Shares::default(),
            warnings: Mutex::new((Instant::now(), 0)),
        }
    }

    /// Logs a warning. Clients can cause any number of them, so those beyond a limit get the level `debug`.
    pub fn warn(&self, message: fmt::Arguments<'_>) {
        let mut warnings = self.warnings.lock();
        if warnings.0.elapsed() >= WARNINGS_PERIOD {
            *warnings = (Instant::now(), 0);
        }
        warnings.1 += 1;
        match warnings.1 {
            ..WARNINGS_MAX => tracing::warn!("{message}"),
            WARNINGS_MAX => {
                tracing::warn!("{message}; further warnings about {} are left out for up to 10 seconds", self.name)
            }
            _ => tracing::debug!("{message}"),
        }
    }
}
