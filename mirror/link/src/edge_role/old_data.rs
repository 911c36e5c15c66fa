//! Keeps a machine that starts with outdated data from acting on them.

use std::time::Duration;

use tidemark_client::{
    admin::MirrorSource,
    wire::{edge::DOWN_PREFIX, own_topics::is_carried_table},
};
use tokio::time::{Instant, sleep};

use super::{Edge, identity::Membership, mirrors::Mirrors};
use crate::{config::name_at_edge, error::Result};

/// The longest wait of a machine that knows that its data are old.
const TAKEOVER_WAIT_MAX: Duration = Duration::from_secs(600);
/// A longer wait is reported as a problem.
const USUAL_WAIT_MAX: Duration = Duration::from_secs(5);
const WAITING: &str = "the groups and queues of the topics that came down wait for the work that the core knows to be \
                       finished; they go on by themselves, and tidemark.edge.start.wait.ms=0 turns this wait off";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Edge {
    /// Lets groups and queues begin once they have taken over the finished work, or the core is out of reach.
    pub(super) async fn release_work_when_informed(&self) {
        let (begun, wait) = (Instant::now(), self.site.host.start_wait());
        loop {
            let is_connected = self.link.lock().is_some();
            let lacks_work = self.mirrors.lock().as_ref().and_then(Mirrors::lack_work);
            let limit = match lacks_work {
                Some(true) => TAKEOVER_WAIT_MAX,
                None if is_connected => wait,
                // The core may ask the former process for a sign of life for 10 seconds before it admits this one.
                None if self.error.lock().is_none() => wait / 2,
                _ => Duration::ZERO,
            };
            if begun.elapsed() >= limit {
                break;
            }
            if begun.elapsed() > USUAL_WAIT_MAX && self.site_health.lock().wait.replace(WAITING).is_none() {
                tracing::warn!("{WAITING}");
            }
            sleep(POLL_INTERVAL).await;
        }
        self.site_health.lock().wait = None;
        self.site.host.release_work();
    }

    /// Empties the copies of the devices and the commands that this machine has got under another name. They belong to
    /// its successor, and the core could no longer lock those devices out here.
    pub(super) async fn drop_devices_of_former_name(&self, own: &Membership) -> Result<()> {
        let (host, admin) = (&self.site.host, self.site.client.admin());
        for topic in host.topic_names("") {
            let Some((_, source)) = host.topic(&topic).and_then(|view| view.source) else { continue };
            let is_for_devices =
                is_carried_table(&topic) || host.commands().is_some_and(|ledger| ledger.has_commands(&topic));
            if is_for_devices && source.starts_with(DOWN_PREFIX) && name_at_edge(&own.name, &source).is_none() {
                tracing::warn!(topic, source, "the copy is emptied, because this edge has another name now");
                let (cluster_id, name) =
                    (own.ancestors.first().cloned().unwrap_or_default(), format!("{DOWN_PREFIX}{}.{topic}", own.name));
                let source = MirrorSource { cluster_id, topic_id: None, topic: name };
                for copy in admin.describe_mirrors(&[&topic]).await? {
                    admin.recreate_mirror(&copy, &source, 1).await?;
                }
            }
        }
        Ok(())
    }
}
