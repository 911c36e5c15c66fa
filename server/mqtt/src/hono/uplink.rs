//! The messages of a device, their acknowledgements, and the errors that it can subscribe to.

use std::{
    future::poll_fn,
    pin::pin,
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_devices::{Cause, DeviceError, Kind, Upload};

use super::{
    DeviceConnection,
    topics::{Address, Filter},
};
use crate::{
    name,
    packet::{
        Ack, Outgoing, Publish,
        property::{self, Value},
    },
    refusal::{Reason, Refusal, Result},
};

pub(super) struct Uncommitted {
    name: String,
    id: u16,
    qos: u8,
    commit: BoxFuture<'static, std::result::Result<(), DeviceError>>,
}

impl DeviceConnection<'_> {
    pub(super) async fn publish(&mut self, publish: Publish) -> Result {
        let Publish { name, id, qos, retain, expiry_s, properties, payload, .. } = publish;
        Reason::QosNotSupported.unless(qos < 2 || !self.socket.out.is_v5(), "the adapter has QoS 0 and 1")?;
        let (devices, client) = (self.login.devices.clone(), self.login.client.clone());
        let sent = {
            let mut sending = pin!(async {
                let address = Address::parse(&name);
                let (kind, [tenant, device], in_bag) =
                    (address.kind(qos)?, address.names(), address.property("content-type"));
                let subject = devices.authorize(&client, tenant, device, !matches!(kind, Kind::Response(..))).await?;
                let content_type = match (in_bag.as_deref(), property::find(&properties, property::CONTENT_TYPE)) {
                    (None, Some(Value::Bytes(bytes))) => name::text(bytes),
                    (in_bag, _) => in_bag,
                };
                let ttl_s =
                    address.property("hono-ttl").and_then(|seconds| seconds.parse().ok()).or(expiry_s.map(u64::from));

                let headers = Vec::from_iter(retain.then(|| ("x-opt-retain", "true".to_owned())));
                let upload = Upload {
                    kind,
                    address: &name,
                    content_type: content_type.unwrap_or_default(),
                    payload,
                    ttl_s,
                    headers,
                };
                devices.upload(&client, &subject, upload).await
            });
            // The earlier messages may hold the memory that this one waits for.
            poll_fn(|context| {
                let _ = self.poll_commits(context)?;
                sending.as_mut().poll(context).map(Result::Ok)
            })
            .await?
        };
        let has_failed = sent.is_err();
        let (commit, paused_until) = sent.unwrap_or_else(|error| (async { Err(error) }.boxed(), None));
        self.paused_until = paused_until;
        self.uncommitted.push_back(Uncommitted { name, id, qos, commit });
        if has_failed { poll_fn(|context| self.poll_commits(context)).await } else { Ok(()) }
    }

    pub(super) async fn refuse_oversized(
        &mut self,
        Publish { name, id, qos, .. }: Publish,
        refusal: &Refusal,
    ) -> Result {
        let error = Cause::TooLarge.because(refusal.text.clone());
        self.uncommitted.push_back(Uncommitted { name, id, qos, commit: async { Err(error) }.boxed() });
        poll_fn(|context| self.poll_commits(context)).await
    }

    /// Answers the messages that are committed or refused, and resolves when none is left.
    pub(super) fn poll_commits(&mut self, context: &mut Context<'_>) -> Poll<Result> {
        while let Some(first) = self.uncommitted.front_mut() {
            match (ready!(first.commit.poll_unpin(context)), self.uncommitted.pop_front()) {
                (Ok(()), Some(Uncommitted { id, qos: 1, .. })) => self.socket.out.ack(Ack::Acknowledged, id, None),
                (Err(error), Some(message)) => self.fail(&message, error)?,
                _ => {}
            }
        }
        self.uncommitted.shrink_to(2);
        Poll::Ready(Ok(()))
    }

    fn fail(&mut self, message: &Uncommitted, error: DeviceError) -> Result {
        let address = Address::parse(&message.name);
        match (address.property("on-error").as_deref(), self.send_error(message, &address, &error)) {
            (Some("skip-ack"), _) => {}
            (choice, is_told) if choice == Some("disconnect") || !(is_told || choice == Some("ignore")) => {
                let refusal = Refusal::from(error);
                if choice == Some("disconnect")
                    || message.qos == 2
                    || !self.broker.services.drops(&self.describe(), &message.name, &refusal)
                {
                    self.socket.refused_name.get_or_insert(message.name.as_str().into());
                    return Err(refusal);
                } else if message.qos == 1 {
                    self.socket.out.ack(Ack::Acknowledged, message.id, Some(&refusal));
                }
                return Ok(());
            }
            _ if message.qos == 1 => {
                self.socket.out.ack(Ack::Acknowledged, message.id, Some(&Reason::Unspecified.with(error.text.clone())))
            }
            _ => {}
        }
        self.broker.services.warn(format_args!("a message of {} is refused: {error}", self.describe()));
        Ok(())
    }

    /// Returns false if the device has no subscription for the error.
    fn send_error(&mut self, message: &Uncommitted, address: &Address<'_>, error: &DeviceError) -> bool {
        let ([_, device], own) = (address.names(), self.login.client.login().map_or("", |(_, own)| own));
        let device = if device.is_empty() || address.label() == "unknown" { own } else { device };
        let filters = self
            .subscriptions
            .iter()
            .filter_map(|one| Filter::parse(&one.filter))
            .filter(|filter| !filter.is_for_commands);
        let fits = |filter: &Filter<'_>| {
            filter.device == "+" || filter.device == device || (filter.device.is_empty() && device == own)
        };
        let Some(filter) = filters.filter(fits).min_by_key(|filter| filter.device == "+") else { return false };
        let chosen = address
            .property("correlation-id")
            .filter(|id| name::text(id.as_bytes()).is_some_and(name::is_name) && id.len() < 256);
        let correlation =
            chosen.map_or_else(|| if message.qos > 0 { message.id.to_string() } else { "-1".to_owned() }, Into::into);
        let name = filter.name(device, &[address.label(), &correlation, &(error.cause as u16).to_string()]);
        let payload = error.to_message(&correlation, self.broker.services.cluster.now_ms());
        name::text(name.as_bytes()).is_some() && self.socket.out.publish(&Outgoing::plain(&name, &payload.into()))
    }
}
