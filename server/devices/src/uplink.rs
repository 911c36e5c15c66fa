//! Turns what a device sends into Hono's Kafka records.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use serde_json::Value;
use tidemark_client::{Header, ProducerRecord, Traffic};
use tidemark_server_gateway::{Access, Actor, PendingWrite};
use tokio::time::Instant;

use crate::{
    commands::{FAILURE_NOTIFICATION, correlation_id, response_record},
    config::{EVENT, TELEMETRY},
    devices::Devices,
    error::{Cause, Result},
    names,
    registry::{Client, DEVICE, NewDevice, Subject, Tenant},
    schema::{items, object, text},
};

/// The content type of a message that only says how long the device waits for commands.
pub const EMPTY_NOTIFICATION: &str = "application/vnd.eclipse-hono-empty-notification";
const PROVISIONED: &str = "application/vnd.eclipse-hono-device-provisioning-notification";
/// The defaults that do not become headers of their own. The broker relies on some of these names.
const NOT_COPIED: [&str; 7] = [
    "content-type",
    "ttl",
    "ttl-telemetry-qos0",
    "ttl-telemetry-qos1",
    "ttl-command-response",
    "tenant_id",
    "tidemark-dedup",
];

/// What a record counts against a quota besides its payload, its address and its content type.
const RECORD_BYTES: usize = 150;
/// What an event about a wait counts against it.
const NOTIFICATION_BYTES: usize = 250;

/// The commit of a message, and the time before which its connection should not be read because of a quota.
pub type Uploaded = (BoxFuture<'static, Result>, Option<Instant>);

/// What a message is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Kind<'a> {
    /// Telemetry with a QoS of 0 or 1.
    Telemetry(u8),
    /// An event.
    #[default]
    Event,
    /// The response to a command: its request id and the status.
    Response(&'a str, &'a str),
}

/// A message of a device.
#[derive(Debug, Default)]
pub struct Upload<'a> {
    /// What it is.
    pub kind: Kind<'a>,
    /// The path or the MQTT topic.
    pub address: &'a str,
    /// The media type, or nothing.
    pub content_type: &'a str,
    /// The payload.
    pub payload: Bytes,
    /// The seconds for which an event is of use.
    pub ttl_s: Option<u64>,
    /// Further headers, such as `ttd`.
    pub headers: Vec<(&'static str, String)>,
}

impl Devices {
    /// Returns the device that a client names. An empty name stands for that of its login. A gateway with the authority
    /// registers an unknown device if `may_provision` is set.
    ///
    /// # Errors
    /// The client may not act for the device.
    pub async fn authorize(&self, client: &Client, tenant: &str, device: &str, may_provision: bool) -> Result<Subject> {
        if let Ok(subject) = self.registry.authorize(client, tenant, device) {
            return Ok(subject);
        }
        self.registry.refresh().await?;
        let gateway = self.registry.authorize(client, tenant, "").ok().filter(|gateway| {
            let has_authority =
                items(&gateway.spec["authorities"]).iter().any(|one| one == "auto-provisioning-enabled");
            may_provision
                && has_authority
                && !device.is_empty()
                && self.registry.read(|view| view.raw(&gateway.tenant.key(DEVICE, device)).is_none())
        });
        if let Some(Subject { tenant, device: gateway, mut spec }) = gateway {
            let spec =
                object(&mut [("via", vec![Value::from(gateway)].into()), ("viaGroups", spec["memberOf"].take())]);
            Box::pin(self.provision(client, &tenant, device, spec, Vec::new())).await?;
        }
        self.registry.authorize(client, tenant, device)
    }

    /// Registers a device at its first contact, and tells the applications.
    pub(crate) async fn provision(
        &self,
        client: &Client,
        tenant: &Arc<Tenant>,
        device: &str,
        mut spec: Value,
        credentials: Vec<Value>,
    ) -> Result {
        names::check_device_id(device)?;
        spec["status"]["auto-provisioned"] = true.into();
        let (new, etag) = ([NewDevice { id: device.to_owned(), spec, credentials }], self.registry.random_id());
        match self.registry.update(&mut |view| view.add_devices(tenant, &new, &etag)).await {
            // Another connection was faster.
            Err(error) if error.cause == Cause::Conflict => return Ok(()),
            added => added?,
        }
        let actor = Actor { principal: Tenant::principal(&tenant.id).into(), address: client.address };
        self.cluster.broker.audit(&actor, "device provisioned", device);
        let mut headers = vec![("hono_registration_status", "NEW".to_owned()), ("tenant_id", tenant.id.clone())];
        headers.extend(client.login().map(|(_, gateway)| ("gateway_id", gateway.to_owned())));
        let subject = Subject { tenant: tenant.clone(), device: device.to_owned(), spec: Value::Null };
        self.notify(
            client,
            &subject,
            Upload { content_type: PROVISIONED, address: EVENT, headers, ..Upload::default() },
        )
        .await
    }

    /// Checks a message, charges it to the tenant's quota, and queues its record.
    ///
    /// # Errors
    /// The message is invalid, or the tenant has reached a limit.
    pub async fn upload(self: &Arc<Self>, client: &Client, subject: &Subject, upload: Upload<'_>) -> Result<Uploaded> {
        let charge = RECORD_BYTES + upload.address.len() + upload.content_type.len() + upload.payload.len();
        self.store(client, subject, upload, charge).await
    }

    /// Like [`Self::upload`], for a caller that calls [`Self::charge`] itself.
    ///
    /// # Errors
    /// As [`Self::upload`].
    #[deprecated = "use `upload`, which also charges the quota"]
    pub fn send<'a>(
        self: &'a Arc<Self>,
        client: &'a Client,
        subject: &'a Subject,
        upload: Upload<'a>,
    ) -> BoxFuture<'a, Result<BoxFuture<'static, Result>>> {
        Box::pin(async move { Ok(self.store(client, subject, upload, 0).await?.0) })
    }

    async fn store(
        self: &Arc<Self>,
        client: &Client,
        subject: &Subject,
        upload: Upload<'_>,
        charge: usize,
    ) -> Result<Uploaded> {
        let (bytes, bytes_max) = (upload.payload.len(), self.payload_bytes_max(Some(&subject.tenant)));
        if bytes > bytes_max {
            return Err(Cause::TooLarge
                .because(format!("the payload has {bytes} bytes, and the tenant's limit is {bytes_max}")));
        }
        let is_response = matches!(upload.kind, Kind::Response(..));
        Cause::Invalid.unless(
            bytes > 0 || !upload.content_type.is_empty() || is_response,
            "an empty payload needs a content type",
        )?;
        Cause::Invalid.unless(
            bytes == 0 || upload.content_type != EMPTY_NOTIFICATION,
            "an empty notification cannot have a payload",
        )?;
        Cause::Invalid.unless(
            ![FAILURE_NOTIFICATION, PROVISIONED].contains(&upload.content_type),
            "only the broker uses this content type",
        )?;
        let record = self.record(client, subject, upload)?;
        self.activity.count_message(&subject.tenant, bytes)?;
        self.note_contact(client, &subject.tenant, &subject.device);
        let devices = self.clone();
        let (write, paused_until) = self.append(client, subject, record, charge).await?;
        let commit = write.map(move |written| {
            (if written.is_ok() { &devices.stored } else { &devices.lost })(1);
            Ok(written.map(drop)?)
        });
        Ok((commit.boxed(), paused_until))
    }

    /// Commits an event that the broker sends about a device. It counts against no limit.
    ///
    /// # Errors
    /// The commit was not confirmed.
    pub fn notify<'a>(&'a self, client: &'a Client, subject: &'a Subject, upload: Upload<'a>) -> BoxFuture<'a, Result> {
        Box::pin(async move {
            let (write, _) = self.append(client, subject, self.record(client, subject, upload)?, 0).await?;
            Ok(write.await.map(drop)?)
        })
    }

    /// Tells the applications that a device takes commands until further notice, or no longer. Returns how long the device
    /// must pause for its tenant's quota.
    ///
    /// # Errors
    /// The commit was not confirmed.
    pub async fn announce_wait(&self, client: &Client, subject: &Subject, waits: bool) -> Result<Duration> {
        // The device may have announced itself at another broker since.
        if !waits && self.cluster.broker.may_be_given_up_since(Instant::now()) {
            return Ok(Duration::ZERO);
        }
        let (pause, ttd) = (self.charge(client, &subject.tenant, NOTIFICATION_BYTES), if waits { "-1" } else { "0" });
        let upload = Upload {
            address: EVENT,
            content_type: EMPTY_NOTIFICATION,
            headers: vec![("ttd", ttd.to_owned())],
            ..Upload::default()
        };
        self.notify(client, subject, upload).await.map(|()| pause)
    }

    /// Only the registry makes a `Subject`, and with it grants the topics of its tenant.
    async fn append(
        &self,
        client: &Client,
        subject: &Subject,
        mut record: ProducerRecord,
        charge: usize,
    ) -> Result<(PendingWrite, Option<Instant>)> {
        let tenant = Actor { principal: Tenant::principal(&subject.tenant.id).into(), address: client.address };
        let access = Access::new(self.cluster.clone(), tenant.clone(), client.adapter.name().to_owned())
            .confined_to(record.topic.clone(), tenant);
        let permit = access.permit(std::mem::take(&mut record.topic), charge).await?;
        Ok((self.cluster.append(permit.admit(record)).await?, access.paused_until(Traffic::Produce)))
    }

    fn record(
        &self,
        client: &Client,
        Subject { tenant, device, spec }: &Subject,
        upload: Upload<'_>,
    ) -> Result<ProducerRecord> {
        let (topics, now_ms, defaults) =
            (&self.config.topics, self.cluster.now_ms(), [&spec["defaults"], &tenant.spec()["defaults"]]);
        let plain = |kind, qos: u8| {
            ProducerRecord::new(topics.name(kind, &tenant.id))
                .key(device.clone())
                .header("device_id", device.clone())
                .header("qos", qos.to_string())
        };
        let (mut record, ttl_limit) = match upload.kind {
            Kind::Telemetry(0) => (plain(TELEMETRY, 0), "max-ttl-telemetry-qos0"),
            Kind::Telemetry(_) => (plain(TELEMETRY, 1), "max-ttl-telemetry-qos1"),
            Kind::Event => (plain(EVENT, 1), "max-ttl"),
            Kind::Response(request, status) => {
                let id = correlation_id(request)
                    .ok_or_else(|| Cause::Invalid.because("the request id is not that of a command"))?;
                let status = status.parse().ok().filter(|status| matches!(status, 200..300 | 400..600));
                let status =
                    status.ok_or_else(|| Cause::Invalid.because("a response needs a status of 2xx, 4xx or 5xx"))?;
                (response_record(topics, &tenant.id, device, id, status), "max-ttl-command-response")
            }
        };
        let mut add = |name: &str, value: &str| {
            if !value.is_empty() && record.headers.iter().all(|header| header.name != name) {
                record.headers.push(Header::new(name, value.to_owned()));
            }
        };
        let fallback = if upload.payload.is_empty() { "" } else { "application/octet-stream" };
        [upload.content_type, text(&defaults[0]["content-type"]), text(&defaults[1]["content-type"]), fallback]
            .into_iter()
            .for_each(|one| add("content-type", one));
        add("creation-time", &now_ms.to_string());
        add("orig_adapter", client.adapter.name());
        add("orig_address", upload.address);
        add("tenant_id", if topics.is_shared { &tenant.id } else { "" });
        let ttl_s = upload
            .ttl_s
            .filter(|_| upload.kind == Kind::Event)
            .or_else(|| defaults.iter().find_map(|own| own[&ttl_limit["max-".len()..]].as_u64()));
        if let Some(ttl_s) = ttl_s.into_iter().chain(tenant.limit("resource-limits", ttl_limit)).min() {
            add("ttl", &ttl_s.saturating_mul(1000).min(i64::MAX as u64).to_string());
        }
        upload.headers.iter().for_each(|(name, value)| add(name, value));
        for (name, value) in defaults
            .into_iter()
            .filter_map(Value::as_object)
            .flatten()
            .filter(|(name, _)| !NOT_COPIED.contains(&name.as_str()))
        {
            add(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
        Ok(ProducerRecord {
            value: Some(upload.payload).filter(|payload| !payload.is_empty()),
            timestamp_ms: Some(now_ms),
            ..record
        })
    }
}
