//! Ends the time in which deletions can be undone. It sleeps while nothing is set aside.

use std::{sync::Arc, time::Duration};

use tidemark_jobs::{Audience, Next, Runner, While};

use crate::{controller::Controller, partition::Partitions};

/// A disk must not fill its margin between two looks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Changes that follow each other share a look.
const PAUSE: Duration = Duration::from_millis(100);
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// Never returns.
pub(super) async fn run(jobs: Runner, partitions: Arc<Partitions>, controller: Arc<Controller>) {
    let set_aside = &partitions.set_aside;
    let trim = || async {
        if set_aside.is_empty() {
            return Ok(Next::Woken);
        }
        partitions.trim_set_aside().await.map(|()| Next::Within(INTERVAL))
    };
    let trimming = jobs.job("undo-records", "records that were set aside cannot be removed");
    let trimming = trimming.woken_by(&set_aside.changed).pausing(PAUSE).retrying(FAILURE_PAUSE, FAILURE_PAUSE);
    let has_deleted = While::new(controller.image_handle().follow(), || !controller.image().undo().deleted.is_empty());
    // It fails only without a controller, which the check reports.
    let forgetting = jobs.job("undo-topics", "deleted topics are not forgotten").telling(Audience::Nobody);
    let forgetting = forgetting.owned_by(has_deleted).every(INTERVAL);
    tokio::join!(trimming.run(trim), forgetting.run(|| controller.forget_deleted_topics(partitions.expiry_ms())));
}
