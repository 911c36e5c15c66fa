//! Writes the messages of clients to the log, or sends them ahead of it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{Traffic, partition_by_key, wire::mqtt::DEFAULT_TOPIC};
use tidemark_record::dedup::Verdict;
use tidemark_server_gateway::{Admitted, PendingWrite, Permit, digest};
use tidemark_system::refusals;

use crate::{
    former_rules::PartitionId,
    identity::Identity,
    live::{Early, Live, Ticket},
    message::{Message, Sender, down_topic},
    name,
    packet::{Publish, property},
    refusal::{Reason, Refusal, Result},
    retained::{self, Admission, Retained},
    rules::Target,
    session::FencedWrites,
};

pub(crate) struct Publisher<'a> {
    pub identity: &'a Identity,
    pub retained: &'a Arc<Retained>,
    pub live: Option<&'a Arc<Live>>,
    /// It is another than the identity's if the message has crossed a link.
    pub sender: &'a Sender,
}

/// A queued message. It resolves when its record is committed, and a retained one when the table has it, too.
pub(crate) enum Write {
    Plain(PendingWrite, Option<Ticket>),
    Other(BoxFuture<'static, Result>),
}

impl Future for Write {
    type Output = Result;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result> {
        match &mut *self {
            Self::Plain(write, ticket) => write.poll_unpin(context).map(|written| {
                let (ticket, offset) = (ticket.take(), written?.offset);
                ticket.into_iter().for_each(|ticket| ticket.committed(offset));
                Ok(())
            }),
            Self::Other(write) => write.poll_unpin(context),
        }
    }
}

/// What a message needs after its commit.
#[derive(Default)]
struct Rest {
    admission: Option<Admission>,
    ticket: Option<Ticket>,
}

impl Rest {
    async fn complete(self, offset: Option<i64>) -> Result {
        if let Some(admission) = self.admission {
            // The record is committed, so the client must not hear of a refusal.
            admission.complete(offset).await.map_err(|refusal| Reason::Unavailable.with(refusal.text.into_owned()))?;
        }
        self.ticket.into_iter().for_each(|ticket| ticket.committed(offset));
        Ok(())
    }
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

    /// Like [`Self::check`]. A refused message counts against the quota, too.
    fn check_charged(&self, content: &Publish) -> Result<(Target, bool)> {
        let checked = self.check(content).inspect_err(|_| self.identity.charge(Traffic::Produce, self.size(content)));
        if refusals::is_kept() && checked.as_ref().is_ok_and(|(target, _)| target.topic == DEFAULT_TOPIC) {
            self.note_lost_rule(&content.name);
        }
        checked.map_err(Refusal::into_final)
    }

    /// Notes a name that goes to the default topic, if a former rule has given it another.
    fn note_lost_rule(&self, name: &str) {
        let former = self.identity.services.former_rules.0.read();
        if let Some(filter) = former.values().find_map(|change| change.rules.filter_for(name)) {
            refusals::note("MQTT messages go to the topic mqtt instead of following", &filter);
        }
    }

    /// Charges a message, and creates its topic if that is missing. Also returns its partition.
    async fn permit(&self, (target, is_granted): &(Target, bool), content: &Publish) -> Result<(Permit, PartitionId)> {
        let (topic, bytes) = (target.topic.clone(), self.size(content));
        let permit = match is_granted.then(|| self.identity.policy.is_some() || self.identity.rules().names(&topic)) {
            Some(creates) => self.identity.permit_granted(topic, bytes, creates).await?,
            None => self.identity.permit(topic, bytes).await?,
        };
        let index = partition_by_key(target.key.as_ref().unwrap_or(&content.name).as_bytes(), permit.view.partitions);
        let partition = (permit.view.id, index);
        Ok((permit, partition))
    }

    fn message(&self, content: Publish) -> Message {
        Message { content, sender: self.sender.clone(), published_ms: self.identity.services.cluster.now_ms() }
    }

    /// Checks a message, and returns its record.
    async fn prepare(&self, content: Publish) -> Result<(Admitted, Rest)> {
        let mut admission = content.retain.then(|| self.retained.admit());
        let checked = self.check_charged(&content)?;
        if let Some(topic) = self.site_of(&content.name).map(|(site, _)| down_topic(site)) {
            self.authorize(&checked)?;
            return Ok((self.prepare_for_site(topic, content).boxed().await?, Rest::default()));
        }
        let (permit, partition) = self.permit(&checked, &content).await?;
        if let Some(live) = self.live {
            live.check_space(partition, self.size(&content))?;
        }
        let (message, mut marker, mut ticket) = (self.message(content), None, None);
        if let Some(admission) = &mut admission {
            marker = Some(admission.prepare(self.identity, &message, permit.topic(), partition).boxed().await?);
        }
        if let Some(live) = self.live {
            let (name, scope) = (&message.content.name, self.identity.scope());
            ticket = Some(live.ticket(name, partition, admission.is_some().then(|| retained::key(scope, name))).await);
        }
        let mut record = message.into_record(checked.0.key).partition(partition.1);
        record.headers.extend(marker);
        Ok((permit.admit(record), Rest { admission, ticket }))
    }

    /// Gives a message to the subscribers before the log has it. Returns one that must go through the log instead.
    pub async fn send_ahead(&self, content: Publish, is_urgent: bool) -> Result<Option<Publish>> {
        let (services, checked) = (&self.identity.services, self.check_charged(&content)?);
        let (broker, topic, message) = (&services.cluster.broker, &checked.0.topic, self.message(content));
        let fits = || !message.content.retain || self.retained.growth_if_fitting(self.identity, &message).is_some();
        let is_suited = self.site_of(&message.content.name).is_none() && !broker.is_read_only(topic) && fits();
        let Some(live) = self.live.filter(|live| is_suited && live.fits(topic, self.size(&message.content))) else {
            return Ok(Some(message.content));
        };
        let permit = self.permit(&checked, &message.content);
        let permit = match broker.topic(topic) {
            Some(_) => Some(permit.await?),
            None => {
                self.authorize(&checked)?;
                let is_for_disk = |refusal: &Refusal| refusal.reason == Reason::Unavailable && broker.has_bad_disk();
                let permit = services.unless_disk_is_bad(Box::pin(permit)).await;
                permit.filter(|permit| !permit.as_ref().is_err_and(is_for_disk)).transpose()?
            }
        };
        let record = permit.map(|(permit, partition)| {
            (partition, permit.admit(message.clone().into_record(checked.0.key.clone()).partition(partition.1)))
        });
        live.send(Early { message, target: checked.0, scope: self.identity.scope().to_owned(), record, is_urgent })
            .await;
        Ok(None)
    }

    /// The subscribers of the core get such a message when it returns from the edge, so both see the same order.
    async fn prepare_for_site(&self, topic: String, content: Publish) -> Result<Admitted> {
        let cluster = &self.identity.services.cluster;
        cluster.create(&topic, Some(1), &[]).await?;
        let permit = self.identity.permit_granted(topic, self.size(&content), true).await?;
        let mut message = self.message(content);
        message.move_down();
        Ok(permit.admit(message.into_record(None)))
    }

    /// Queues a message. It keeps its order only among those that have the same `fenced`.
    pub async fn queue(&self, content: Publish, fenced: Option<Arc<FencedWrites>>) -> Result<Write> {
        let (record, rest) = self.prepare(content).await?;
        if let Some(fenced) = fenced {
            let written = fenced.queue(record);
            return Ok(Write::Other(async { rest.complete(Some(written.await?)).await }.boxed()));
        }
        let written = self.identity.services.cluster.append(record).await?;
        Ok(match rest {
            Rest { admission: None, ticket } => Write::Plain(written, ticket),
            rest => Write::Other(async { rest.complete(written.await?.offset).await }.boxed()),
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
        let ((record, rest), cluster) = (self.prepare(content).await?, &self.identity.services.cluster);
        if let Some(live) = self.live {
            // This write takes another way to the log, on which it could overtake the messages that subscribers already have.
            live.settle().await;
        }
        match cluster.append_once(record, id).await? {
            Verdict::Written(at) => rest.complete(Some(at.offset)).await,
            // The window of the first attempt has not been closed without it.
            Verdict::Duplicate(_) => Ok(()),
            _ => Err(Reason::Unavailable.because("an earlier attempt to write this message has not finished")),
        }
    }
}
