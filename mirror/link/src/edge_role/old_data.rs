//! Keeps a machine that starts with outdated data from acting on them.

use std::time::Duration;

use tidemark_client::{
    admin::MirrorSource,
    wire::{edge::DOWN_PREFIX, own_topics::is_carried_table},
};
use tokio::time::{Instant, sleep};

use super::{Edge, identity::Membership, mirrors::Mirrors};
use crate::{config::name_at_edge, error::Result};

/// The core may ask the former process for a sign of life for 10 seconds before it admits this one.
const ADMISSION_WAIT_MAX: Duration = Duration::from_secs(15);
const TAKEOVER_WAIT_MAX: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Edge {
    /// Lets groups and queues begin once they have taken over the finished work, or the core is out of reach.
    pub(super) async fn release_work_when_informed(&self) {
        let begun = Instant::now();
        loop {
            let is_connected = self.link.lock().is_some();
            let is_over = match is_connected {
                true => {
                    self.mirrors.lock().as_ref().is_some_and(Mirrors::have_taken_over)
                        || begun.elapsed() > TAKEOVER_WAIT_MAX
                }
                false => self.error.lock().is_some() || begun.elapsed() > ADMISSION_WAIT_MAX,
            };
            if is_over {
                return self.site.host.release_work();
            }
            sleep(POLL_INTERVAL).await;
        }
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
