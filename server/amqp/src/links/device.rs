//! Hono's AMQP adapter: the login of a device, its messages, and its commands.

use std::{
    net::IpAddr,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture},
};
use tidemark_devices::{self as devices, DeviceError, Devices, Kind, OpenConnection, Subject, Tenant, Upload, Wait};
use tidemark_server_gateway::{Actor, Unverified, credential};
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Login, Sent, Services};
use crate::{
    fault::{BAD_REQUEST, DENIED, Fault, NOT_FOUND, Outcome, Result, UNAVAILABLE},
    message::{Message, Property, hono},
    outlet::{Delivery, Outlet, Ticket},
};

pub(crate) struct Device {
    devices: Arc<Devices>,
    client: devices::Client,
    /// It is `None` without a login.
    open: Option<(Arc<Tenant>, OpenConnection)>,
    /// The end of the pause that its tenant's quota has imposed.
    paused_until: Mutex<Option<Instant>>,
}

/// A receiver of commands.
pub(super) struct Commands {
    devices: Arc<Devices>,
    client: devices::Client,
    subject: Subject,
    as_gateway: bool,
    /// The device waits only while its link has credit.
    wait: Option<Wait>,
}

/// A fault of the broker lets the device try again.
fn outcome_of(result: Result) -> Outcome {
    result.map_or_else(
        |fault| if fault.is(UNAVAILABLE) { Outcome::Released } else { Outcome::Rejected(fault) },
        |()| Outcome::Accepted,
    )
}

/// Splits `ENDPOINT/TENANT/DEVICE/REQUEST`, in which all but the first may be missing.
fn parts(address: &str) -> [&str; 4] {
    let mut parts = address.trim_start_matches('/').splitn(4, '/');
    std::array::from_fn(|_| parts.next().unwrap_or_default())
}

impl Device {
    pub(super) async fn log_in(
        services: &Services,
        handshake: &Unverified,
        (user, password): (&str, &[u8]),
        address: IpAddr,
    ) -> Result<Login> {
        let devices = services.devices.devices().await?;
        let (client, mut open) =
            (devices.log_in_with_amqp(credential(user, password), handshake, address).await?, None);
        if client.login().is_some() || !devices.has_open_tenant_for_amqp() {
            let own = devices.authorize(&client, "", "", false).await?;
            open = Some((own.tenant.clone(), devices.open_connection(&own.tenant, false)?));
            devices.note_contact(&client, &own.tenant, &own.device);
        }
        let name = client.login().map(|(tenant, device)| format!("{}/{device}", tenant.id)).unwrap_or_default();
        let device = Some(Box::new(Self { devices, client, open, paused_until: Mutex::default() }));
        Ok(Login {
            actor: Actor { principal: format!("Device:{name}").into(), address },
            expires_ms: None,
            ended: None,
            is_checked: true,
            device,
        })
    }

    /// Resolves when the registry no longer allows the connection.
    pub fn until_refused(&self) -> Option<BoxFuture<'static, Fault>> {
        let ((tenant, _), (_, device)) = (self.open.as_ref()?, self.client.login()?);
        Some(
            self.devices
                .until_refused(self.client.clone(), tenant.clone(), device.to_owned())
                .map(|error| DENIED.because(error.text))
                .boxed(),
        )
    }

    /// Returns the size limit of an encoded message.
    pub fn message_bytes_max(&self) -> Option<usize> {
        self.client.login().map(|(tenant, _)| self.devices.payload_bytes_max(Some(tenant)).saturating_add(4096))
    }

    pub(super) async fn upload(&self, bytes: &Bytes, is_settled: bool) -> Result<Sent> {
        let (message, pause) = (Message::parse(bytes)?, self.paused_until.lock().take());
        OptionFuture::from(pause.map(sleep_until)).await;
        let (address, status) = (
            message.text(Property::To),
            String::from_utf8_lossy(&message.application.get("status").readable()).into_owned(),
        );
        let [endpoint, tenant, device, request] = parts(address);
        let kind = match endpoint {
            "telemetry" | "t" => Kind::Telemetry((!is_settled).into()),
            "event" | "e" => {
                BAD_REQUEST.unless(!is_settled, "an event must be sent unsettled").map(|()| Kind::Event)?
            }
            "command_response" | "cr" => Kind::Response(request, &status),
            _ => {
                return Err(
                    BAD_REQUEST.because("the property to must be telemetry, event, or the reply-to of a command")
                );
            }
        };
        let upload = Upload {
            content_type: message.text(Property::ContentType),
            payload: message.payload().into_owned().into(),
            ttl_s: message.ttl_ms().map(|ms| ms.div_ceil(1000).into()),
            kind,
            address,
            ..Upload::default()
        };
        let uploaded = async {
            let subject =
                self.devices.authorize(&self.client, tenant, device, !matches!(kind, Kind::Response(..))).await?;
            self.devices.upload(&self.client, &subject, upload).await
        };
        let (commit, paused_until) =
            uploaded.await.unwrap_or_else(|error: DeviceError| (async { Err(error) }.boxed(), None));
        *self.paused_until.lock() = paused_until;
        Ok(Sent { is_stored: true, outcome: commit.map(|result| outcome_of(result.map_err(Into::into))).boxed() })
    }

    pub(super) async fn subscribe(&self, address: &str) -> Result<Commands> {
        let ["command" | "c", tenant, device, ""] = parts(address) else {
            return Err(
                NOT_FOUND.because("a device receives from command, and a gateway also from command/TENANT/DEVICE")
            );
        };
        let (devices, client) = (self.devices.clone(), self.client.clone());
        let subject = devices.authorize(&client, tenant, device, false).await?;
        sleep(devices.announce_wait(&client, &subject, true).await?).await;
        Ok(Commands { devices, client, subject, as_gateway: device.is_empty(), wait: None })
    }
}

impl Commands {
    pub fn fill(&mut self, outlet: &Outlet, context: &Context<'_>) {
        while outlet.inbox.lock().room() > 0 {
            let wait = self.wait.get_or_insert_with(|| self.devices.wait(&self.client, &self.subject, self.as_gateway));
            let Poll::Ready(Some(mut offer)) = wait.poll_offer(context) else { return };
            let (Some(within), bytes) = (offer.begin(), hono::for_device(&offer.command, &self.subject.tenant.id))
            else {
                continue;
            };
            let report = move |outcome| match outcome {
                Outcome::Accepted => offer.confirm(),
                Outcome::Rejected(_) | Outcome::Released => offer.reject(),
                Outcome::Failed => {}
            };
            outlet.push(Delivery::new(bytes, Ticket::Reported(Box::new(report)), Some(Instant::now() + within)));
        }
        self.wait = None;
    }

    /// Tells the applications that the device takes no more commands, unless it has another receiver here.
    pub async fn end(self) -> Result {
        if self.wait.unwrap_or_else(|| self.devices.wait(&self.client, &self.subject, false)).end() {
            self.devices.announce_wait(&self.client, &self.subject, false).await?;
        }
        Ok(())
    }
}
