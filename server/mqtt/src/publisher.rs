//! Writes the messages of clients to the log.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{Traffic, partition_by_key};
use tidemark_record::dedup::Verdict;
use tidemark_server_gateway::{Admitted, PendingWrite, digest};

use crate::{
    identity::Identity,
    message::{Message, Sender, down_topic},
    name,
    packet::{Publish, property},
    refusal::{Reason, Refusal, Result},
    retained::{Admission, Retained},
    rules::Target,
    session::FencedWrites,
};

pub(crate) struct Publisher<'a> {
    pub identity: &'a Identity,
    pub retained: &'a Arc<Retained>,
    /// It is another than the identity's if the message has crossed a link.
    pub sender: &'a Sender,
}

/// A queued message. It resolves when its record is committed, and a retained one when the table has it, too.
pub(crate) enum Write {
    Plain(PendingWrite),
    Other(BoxFuture<'static, Result>),
}

impl Future for Write {
    type Output = Result;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result> {
        match &mut *self {
            Self::Plain(write) => write.poll_unpin(context).map(|written| Ok(written.map(drop)?)),
            Self::Other(write) => write.poll_unpin(context),
        }
    }
}

async fn complete(admission: Option<Admission>, offset: Option<i64>) -> Result {
    let Some(admission) = admission else { return Ok(()) };
    // The record is committed, so the client must not hear of a refusal.
    admission.complete(offset).await.map_err(|refusal| Reason::Unavailable.with(refusal.text.into_owned()))
}

impl Publisher<'_> {
    /// Returns what a message counts against the quota.
    pub fn size(&self, content: &Publish) -> usize {
        content.name.len() + content.properties.len() + content.payload.len() + self.identity.client_id.len()
    }

    pub fn check_will(&self, will: &Publish) -> Result {
        self.authorize(&self.check(will)?)
    }

    fn authorize(&self, (target, is_granted): &(Target, bool)) -> Result {
        if *is_granted { Ok(()) } else { Ok(self.identity.authorize_append(&target.topic)?) }
    }

    /// Returns the edge to which a message goes instead, and its name there.
    fn site_of<'a>(&self, name: &'a str) -> Option<(&'a str, &'a str)> {
        self.identity
            .services
            .site_of(name)
            .filter(|_| self.identity.own_rules.is_none() && !self.identity.limits().is_from_sites)
    }

    fn check(&self, content: &Publish) -> Result<(Target, bool)> {
        if let Some(max) = self.identity.services.options.payload_bytes_max.filter(|max| content.payload.len() > *max) {
            return Err(Reason::PacketTooLarge
                .with(format!("the payload has {} bytes, and the limit is {max}", content.payload.len())));
        }
        let at_site = self.site_of(&content.name).map_or(&*content.name, |(_, name)| name);
        let is_text = property::number(&content.properties, property::PAYLOAD_FORMAT) == Some(1);
        Reason::InvalidPayloadFormat.unless(
            !is_text || str::from_utf8(&content.payload).is_ok(),
            "the payload is marked as UTF-8, but it is not",
        )?;
        Reason::NotAuthorized
            .unless(!name::is_reserved(at_site), "the topics below $SYS and $share belong to the broker")?;
        self.identity.target(&content.name)
    }

    /// Checks a message, creates its topic if that is missing, and returns its record.
    async fn prepare(&self, content: Publish) -> Result<(Admitted, Option<Admission>)> {
        let mut admission = content.retain.then(|| self.retained.admit());
        let (bytes, cluster) = (self.size(&content), &self.identity.services.cluster);
        let checked = self.check(&content).inspect_err(|_| self.identity.charge(Traffic::Produce, bytes));
        let checked = checked.map_err(Refusal::into_final)?;
        if let Some(topic) = self.site_of(&content.name).map(|(site, _)| down_topic(site)) {
            self.authorize(&checked)?;
            return Ok((self.prepare_for_site(topic, content).boxed().await?, None));
        }
        let (Target { topic, key, .. }, is_granted) = checked;
        let permit = match is_granted.then(|| self.identity.policy.is_some() || self.identity.rules().names(&topic)) {
            Some(creates) => self.identity.permit_granted(topic, bytes, creates).await?,
            None => self.identity.permit(topic, bytes).await?,
        };
        let (topic, view) = (permit.topic(), permit.view);
        let partition = partition_by_key(key.as_ref().unwrap_or(&content.name).as_bytes(), view.partitions);
        let (message, mut marker) =
            (Message { content, sender: self.sender.clone(), published_ms: cluster.now_ms() }, None);
        if let Some(admission) = &mut admission {
            marker = Some(admission.prepare(self.identity, &message, topic, (view.id, partition)).boxed().await?);
        }
        let mut record = message.into_record(key).partition(partition);
        record.headers.extend(marker);
        Ok((permit.admit(record), admission))
    }

    /// The subscribers of the core get such a message when it returns from the edge, so both see the same order.
    async fn prepare_for_site(&self, topic: String, content: Publish) -> Result<Admitted> {
        let cluster = &self.identity.services.cluster;
        cluster.create(&topic, Some(1), &[]).await?;
        let permit = self.identity.permit_granted(topic, self.size(&content), true).await?;
        let mut message = Message { content, sender: self.sender.clone(), published_ms: cluster.now_ms() };
        message.move_down();
        Ok(permit.admit(message.into_record(None)))
    }

    /// Queues a message. It keeps its order only among those that have the same `fenced`.
    pub async fn queue(&self, content: Publish, fenced: Option<Arc<FencedWrites>>) -> Result<Write> {
        let (record, admission) = self.prepare(content).await?;
        if let Some(fenced) = fenced {
            let written = fenced.queue(record);
            return Ok(Write::Other(async { complete(admission, Some(written.await?)).await }.boxed()));
        }
        let written = self.identity.services.cluster.append(record).await?;
        Ok(match admission {
            None => Write::Plain(written),
            admission => Write::Other(async { complete(admission, written.await?.offset).await }.boxed()),
        })
    }

    /// Commits a message, unless the log has it under the same `ticket`.
    pub async fn write_once(&self, content: Publish, ticket: i64) -> Result {
        let id = digest(&[
            &ticket.to_be_bytes(),
            &content.id.to_be_bytes(),
            content.name.as_bytes(),
            &[0],
            &content.payload,
        ]);
        let ((record, admission), cluster) = (self.prepare(content).await?, &self.identity.services.cluster);
        match cluster.append_once(record, id).await? {
            Verdict::Written(at) => complete(admission, Some(at.offset)).await,
            // The window of the first attempt has not been closed without it.
            Verdict::Duplicate(_) => Ok(()),
            _ => Err(Reason::Unavailable.because("an earlier attempt to write this message has not finished")),
        }
    }
}
