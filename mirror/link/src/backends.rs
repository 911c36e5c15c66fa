//! Keeps track of the exposed services that cannot be reached.
//!
//! Some devices serve only one connection at a time, so a service is tried only after a client has failed to reach it.

use std::{collections::BTreeMap, time::Duration};

use tidemark_jobs::Next;
use tidemark_system::Mutex;
use tokio::{sync::Notify, time::timeout};

use crate::host::{Host, Wire};

const CONNECT_MAX: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Backends {
    /// The host and the port of each dead service, and the cause, by its name.
    dead: Mutex<BTreeMap<String, (String, u16, String)>>,
    has_died: Notify,
}

impl Backends {
    pub async fn dial(&self, broker: &dyn Host, name: &str, host: &str, port: u16) -> std::io::Result<Wire> {
        let dialled = timeout(CONNECT_MAX, broker.dial(host, port)).await.unwrap_or_else(|late| Err(late.into()));
        let mut dead = self.dead.lock();
        match &dialled {
            Ok(_) => drop(dead.remove(name)),
            Err(cause) if dead.insert(name.to_owned(), (host.to_owned(), port, cause.kind().to_string())).is_none() => {
                self.has_died.notify_one();
            }
            Err(_) => {}
        }
        dialled
    }

    pub fn problems(&self) -> Vec<String> {
        let describe = |(name, (_, _, cause)): (&String, &(_, _, String))| {
            format!("the exposed service {name} cannot be reached ({cause}); start it, or correct --expose")
        };
        self.dead.lock().iter().map(describe).collect()
    }

    /// Never returns.
    pub async fn keep_trying(&self, broker: &dyn Host) {
        let step = || async {
            let dead = self.dead.lock().clone();
            for (name, (host, port, _)) in &dead {
                drop(self.dial(broker, name, host, *port).await);
            }
            if dead.is_empty() { Next::Woken } else { Next::Now }
        };
        let job = broker.jobs().job("link-backends", "a service that works again is still reported");
        job.woken_by(&self.has_died).pausing(RETRY_INTERVAL).run(step).await;
    }
}
