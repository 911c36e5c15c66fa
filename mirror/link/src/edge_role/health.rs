//! Tells the core what the site knows of itself: whatever its own check finds, and its losses. The link does not look at
//! their kinds.

use std::time::Duration;

use futures_util::FutureExt;
use tidemark_client::wire::health::Loss;
use tidemark_jobs::{Audience, Next};
use tokio::time::{Instant, sleep};

use super::Edge;
use crate::{
    error::{Result, printable, within},
    message::{BYTES_MAX, Health, Request, SMALL_BYTES_MAX, SentLoss, encode, receive},
    site::STEP_MAX,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// A large or busy site without problems pauses this many times as long as its check has taken, up to [`PAUSE_MAX`].
const TIME_SHARE: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_secs(10);
const LOSSES_INTERVAL: Duration = Duration::from_secs(1);
/// So many losses fit into the header of a stream.
const CHUNK: usize = 16;
/// The core is sent the oldest losses up to this number, and the next ones when those are acknowledged. It is half of what
/// the core keeps, so that new losses do not displace acknowledgements that the site has not fetched yet.
const SENT_MAX: usize = 256;
/// The rest of a report takes less than 1 KiB.
const PROBLEMS_BYTES_MAX: usize = SMALL_BYTES_MAX - 1024;

/// What the site knows, and how far the core does.
#[derive(Default)]
pub(super) struct SiteHealth {
    problems: Vec<String>,
    /// Why groups and queues have been waiting since the start.
    pub wait: Option<&'static str>,
    /// The core's fingerprint of this edge's losses, if it records them.
    pub core_losses: Option<u64>,
    /// The losses that the core cannot record, so that they travel as problems.
    unrecorded: Vec<Loss>,
}

impl Edge {
    /// Repeats the site's check while this broker holds the link. `of_own_edges` are the problems of a regional site's edges.
    pub(super) async fn keep_checking(&self, of_own_edges: &(dyn Fn() -> Vec<String> + Sync)) {
        let step = || async {
            let began = Instant::now();
            let found = [self.site.host.check().await, of_own_edges()].concat();
            let pause = if found.is_empty() { began.elapsed() * TIME_SHARE } else { Duration::ZERO };
            self.site_health.lock().problems = found;
            Next::Within(pause.clamp(CHECK_INTERVAL, PAUSE_MAX))
        };
        self.job("link-check", "the site is not checked").run(step).await;
    }

    /// Sends the losses whenever they change on either side, and acknowledges those here that the core has acknowledged.
    pub(super) async fn keep_sending_losses(&self) {
        // The core's first notice says whether it records losses.
        sleep(LOSSES_INTERVAL).await;
        // After a failure they travel as problems.
        let job = self.site.job("link-losses", "the losses cannot be sent to the core").telling(Audience::Nobody);
        let job = job.every(LOSSES_INTERVAL).retrying(CHECK_INTERVAL, CHECK_INTERVAL);
        job.run_with(|| None, |sent, _| self.send_changed_losses(sent).boxed()).await;
    }

    /// `sent` has the losses and the core's fingerprint at the last exchange.
    async fn send_changed_losses(&self, sent: &mut Option<(Vec<Loss>, Option<u64>)>) -> Result<()> {
        let (mut losses, fingerprint) = (self.site.host.open_losses(), self.site_health.lock().core_losses);
        losses.sort_by_key(|loss| loss.at_ms);
        let later = losses.split_off(losses.len().min(SENT_MAX));
        let state = Some((losses.clone(), fingerprint));
        let mut result = Ok(());
        if *sent != state && fingerprint.is_some() {
            result = self.send_losses(&losses).await.map(|()| sent.clone_from(&state));
        }
        self.site_health.lock().unrecorded = if *sent == state { later } else { [losses, later].concat() };
        result
    }

    async fn send_losses(&self, losses: &[Loss]) -> Result<()> {
        for chunk in losses.chunks(CHUNK) {
            let mut opened = self.open(&Request::Losses(chunk.iter().cloned().map(SentLoss::of).collect())).await?;
            let verdicts: Vec<bool> = within(STEP_MAX, "the core", receive(&mut opened.wire, BYTES_MAX)).await?;
            let acknowledged: Vec<Loss> =
                chunk.iter().zip(verdicts).filter(|(_, is)| *is).map(|(loss, _)| loss.clone()).collect();
            if self.site.host.acknowledgements("").is_some() {
                self.site.client.admin().acknowledge_losses(&acknowledged).await?;
            }
        }
        Ok(())
    }

    /// Returns the health of the link, with as many of the site's problems as fit into a report.
    pub(super) fn health_for_core(&self, taken_bytes: usize) -> Health {
        let (mut health, site) = (self.health(), self.site_health.lock());
        let own = site.problems.iter().cloned().chain(site.unrecorded.iter().map(Loss::describe));
        health.problems.extend(own.map(|problem| printable(&format!("at the site, {problem}"))));
        let (all, mut bytes) = (health.problems.len(), taken_bytes);
        health.problems.retain(|problem| {
            bytes += encode(problem).len();
            bytes <= PROBLEMS_BYTES_MAX
        });
        if let more @ 1.. = all - health.problems.len() {
            health.problems.push(format!("the site has {more} more problems"));
        }
        health
    }
}
