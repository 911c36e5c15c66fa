//! The subscriptions of a device, and the commands that it gets through them.

use std::{
    future::poll_fn,
    task::{Context, Poll},
};

use tidemark_devices::{Subject, Wait};
use tokio::time::Instant;

use super::{DeviceConnection, topics::Filter};
use crate::{
    packet::{
        Options, Outgoing,
        property::{self, Value},
    },
    refusal::{Reason, Result},
};

const SUBSCRIPTIONS_MAX: usize = 1000;

pub(super) struct Subscription {
    pub filter: String,
    qos: u8,
    /// A subscription for errors has none.
    wait: Option<(Wait, Box<Subject>)>,
}

impl DeviceConnection<'_> {
    pub(super) async fn subscribe(&mut self, id: u16, filters: Vec<(String, Options)>) -> Result {
        poll_fn(|context| self.poll_commits(context)).await?;
        let mut results = Vec::new();
        for (filter, options) in filters {
            results.push(match self.add(filter, options.qos()).await {
                // Few devices subscribe again after a refusal, but they do after a reconnect.
                Err(refusal) if refusal.reason == Reason::Unavailable => return Err(refusal),
                result => result.map_err(|refusal| {
                    self.broker.services.warn(format_args!("{} cannot subscribe: {refusal}", self.describe()));
                    Reason::Unspecified.with(refusal.text.into_owned())
                }),
            });
        }
        self.socket.out.subscribed(id, &results);
        Ok(())
    }

    async fn add(&mut self, filter: String, qos: u8) -> Result<u8> {
        let rule = "the adapter has the filters command/TENANT/DEVICE/req/# and error/TENANT/DEVICE/#, at QoS 0 or 1";
        let Filter { tenant, device, is_for_commands, .. } =
            Filter::parse(&filter).filter(|_| qos < 2).ok_or(Reason::Unspecified.because(rule))?;
        let subject = self.login.devices.authorize(&self.login.client, tenant, device.trim_matches('+'), false).await?;
        self.subscriptions.retain(|one| one.filter != filter);
        Reason::QuotaExceeded.unless(
            self.subscriptions.len() < SUBSCRIPTIONS_MAX,
            "a connection can have 1,000 subscriptions; use + for the device",
        )?;
        let wait = is_for_commands.then(|| self.login.devices.wait(&self.login.client, &subject, device == "+"));
        if is_for_commands {
            self.announce(&subject, true).await?;
        }
        let qos = qos.min(is_for_commands.into());
        self.subscriptions.reserve_exact(1);
        self.subscriptions.push(Subscription { filter, qos, wait: wait.map(|wait| (wait, Box::new(subject))) });
        Ok(qos)
    }

    async fn announce(&mut self, subject: &Subject, waits: bool) -> Result {
        let pause = self.login.devices.announce_wait(&self.login.client, subject, waits).await?;
        self.paused_until = (!pause.is_zero()).then(|| Instant::now() + pause);
        Ok(())
    }

    /// Ends the subscriptions with these filters, or all.
    pub(super) async fn unsubscribe(&mut self, filters: Option<&[String]>) {
        let ended =
            self.subscriptions.extract_if(.., |one| filters.is_none_or(|filters| filters.contains(&one.filter)));
        let absent: Vec<_> =
            ended.filter_map(|one| one.wait).filter_map(|(wait, subject)| wait.end().then_some(subject)).collect();
        for subject in absent {
            if let Err(refusal) = self.announce(&subject, false).await {
                return self
                    .broker
                    .services
                    .warn(format_args!("applications are not told that {} has left: {refusal}", self.describe()));
            }
        }
    }

    /// Returns false if no command waits.
    pub(super) fn send_command(&mut self, context: &Context<'_>) -> bool {
        let next = self.subscriptions.iter().take_while(|_| self.unconfirmed.len() < self.window).find_map(|one| {
            let Poll::Ready(offer) = one.wait.as_ref()?.0.poll_offer(context) else { return None };
            Some((offer?, Filter::parse(&one.filter)?, one.qos))
        });
        let Some((mut offer, filter, qos)) = next else { return false };
        let Some(within) = offer.begin() else { return true };
        self.last_id = self.last_id.checked_add(1).unwrap_or(1);
        let (command, id, mut properties) = (&offer.command, self.last_id * u16::from(qos), Vec::new());
        if !command.content_type.is_empty() {
            property::put(&mut properties, property::CONTENT_TYPE, Value::Bytes(command.content_type.as_bytes()));
        }
        let name = filter.name(&command.device, &[&command.request_id, &command.name]);
        match self.socket.out.publish(&Outgoing {
            id,
            qos,
            properties: [&properties, &[]],
            ..Outgoing::plain(&name, &command.payload)
        }) {
            true => self.unconfirmed.push((id, offer, Instant::now() + within)),
            false => offer.reject(),
        }
        true
    }

    pub(super) fn confirm(&mut self, id: u16, has_failed: bool) {
        for (_, offer, _) in self.unconfirmed.extract_if(.., |(own, ..)| *own == id) {
            if has_failed { offer.reject() } else { offer.confirm() }
        }
    }
}
