//! Records what an edge has lost: what it reports, and what went with its former machine.

use tidemark_client::wire::health::{LOSSES_MAX, Loss};
use tidemark_mirror::shown_time;

use super::Core;
use crate::{
    error::{Result, temporary},
    message::{Hello, SentLoss},
    overview::REPLACED,
};

impl Core {
    /// Records a loss if the edge is not the one that was last connected, or has forgotten that connection. The copies
    /// show such a loss only in the topics that the core knows, and only if it had some of the lost records.
    pub(super) async fn note_lost_past(&self, hello: &Hello) -> Result<()> {
        let Some(last) = self.presence(&hello.name) else { return Ok(()) };
        let event = match last.hello.past.zip(hello.past) {
            _ if last.hello.cluster != hello.cluster => REPLACED,
            Some((before, now)) if now.links == 0 && before.links > 0 => REPLACED,
            Some((before, now)) if now.restore != before.restore => "it was restored from a backup",
            Some((before, now)) if now.links < before.links => "it runs an older image of its data",
            _ => return Ok(()),
        };
        let message = format!(
            "{event}. At the last contact before that, at {}, {} offsets waited to go up. They and later records may be lost, \
             and work that was finished later may be delivered again",
            shown_time(last.seen_ms),
            last.health.map_or(0, |health| health.lag_up)
        );
        tracing::warn!(edge = hello.name, "the edge has lost some of its past: {message}");
        if self.site.host.acknowledgements(&hello.name).is_some() {
            let loss = Loss {
                site: hello.name.clone(),
                ..Loss::new(format!("past/{}/{}", last.serial, last.seen_ms), message)
            };
            self.site.client.admin().record_losses(&[loss]).await.map_err(temporary)?;
        }
        Ok(())
    }

    /// Records the losses of an edge, and returns for each whether it is acknowledged here.
    pub(super) async fn take_losses(&self, edge: &str, sent: Vec<SentLoss>) -> Result<Vec<bool>> {
        let losses: Vec<Loss> = sent.into_iter().take(LOSSES_MAX).map(|loss| loss.received_from(edge)).collect();
        let stored = self.site.client.admin().record_losses(&losses).await?;
        Ok(losses
            .iter()
            .map(|loss| stored.iter().any(|one| one.is_acknowledged && (&one.site, &one.id) == (&loss.site, &loss.id)))
            .collect())
    }
}
