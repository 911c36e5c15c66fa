//! Ends the time in which deletions can be undone. It sleeps while nothing is set aside.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};

use crate::{controller::Controller, partition::Partitions};

/// A disk must not fill its margin between two looks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Changes that follow each other share a look.
const PAUSE: Duration = Duration::from_millis(100);
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// Never returns.
pub(super) async fn run(partitions: Arc<Partitions>, controller: Arc<Controller>) {
    let set_aside = &partitions.set_aside;
    let trim = async {
        loop {
            while set_aside.is_empty() {
                set_aside.changed.notified().await;
            }
            if let Err(error) = partitions.trim_set_aside().await {
                tracing::error!(%error, "records that were set aside cannot be removed; the broker will try again");
                sleep(FAILURE_PAUSE).await;
            }
            sleep(PAUSE).await;
            _ = timeout(INTERVAL, set_aside.changed.notified()).await;
        }
    };
    let forget = async {
        let mut changes = controller.image_handle().follow();
        loop {
            while controller.image().undo().deleted.is_empty() {
                _ = changes.changed().await;
            }
            // A failure is tried again after the pause.
            _ = controller.forget_deleted_topics(partitions.expiry_ms()).await;
            sleep(INTERVAL).await;
        }
    };
    tokio::join!(trim, forget);
}
