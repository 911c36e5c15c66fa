//! The headers, the login and `open`.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_server_gateway::{ANONYMOUS, Buffered, Logins, Visit};

use super::{
    frame::{BYTES_MAX, Frame, HEADER, SASL_HEADER},
    state::{Amqp, CHANNEL_MAX},
};
use crate::{
    connection::{Greeted, NO_PLACE, Wire, exchange},
    fault::{DENIED, FRAMING, Fault, ILLEGAL, INVALID, LIMIT, LOCKED, Result, UNAVAILABLE},
    links::{Client, Login, Services},
    value::{Field, Value, code},
};

/// The size limit of a frame before the connection is open, which leaves room for a token.
const GREETING_BYTES_MAX: u32 = 16 << 10;
const SOLE: &str = "sole-connection-for-container";
const HEARTBEAT_MS_MIN: u64 = 50;

struct Greeting<'a> {
    services: &'a Arc<Services>,
    visit: &'a Visit,
    logins: &'a dyn Logins,
    stream: &'a mut Buffered,
    out: &'a mut Vec<u8>,
}

pub(crate) async fn greet(
    services: &Arc<Services>,
    visit: &Visit,
    logins: &dyn Logins,
    stream: &mut Buffered,
    out: &mut Vec<u8>,
) -> Greeted {
    let (mut greeting, mut login) = (Greeting { services, visit, logins, stream, out }, None);
    let mut header = greeting.header().await?;
    if header.as_deref() == Some(SASL_HEADER) {
        login = Some(greeting.sasl().await?);
        header = greeting.header().await?;
    }
    let Some(header) = header else { return Ok(None) };
    greeting.out.extend_from_slice(HEADER);
    FRAMING.unless(header == HEADER, "the client has not sent the header of AMQP 1.0")?;
    let opened = greeting.open(login).await;
    greeting.answer(opened.as_ref().err());
    opened
}

impl Greeting<'_> {
    async fn header(&mut self) -> Result<Option<Bytes>> {
        exchange(self.stream, self.out, |stream| Ok((stream.input.len() >= HEADER.len()).then_some(HEADER.len()))).await
    }

    async fn frame(&mut self, kind: u64) -> Result<Option<Bytes>> {
        while let Some(bytes) =
            exchange(self.stream, self.out, |stream| Frame::len(&stream.input, GREETING_BYTES_MAX)).await?
        {
            if let found @ 1.. = Frame::parse(&bytes)?.kind {
                return ILLEGAL
                    .unless(found == kind, "the client has sent another frame than its login or open")
                    .map(|()| Some(bytes));
            }
        }
        Ok(None)
    }

    fn send(&mut self, kind: u64, fields: &[Field<'_>]) {
        Field::Composite(kind, fields).write_frame(0, &[], self.out);
    }

    /// Returns the mechanism without a password that would admit the client. Clients choose one even if it would not.
    async fn other_mechanism(&mut self) -> Option<&'static str> {
        let has_identity = match self.logins.unverified() {
            Some(handshake) if handshake.chain.is_empty() => {
                self.services.devices.devices().await.ok()?.has_open_tenant_for_amqp().then_some(false)?
            }
            Some(_) => true,
            None => {
                &*Login::of(self.services, self.logins, ("", b""), self.visit.address).await.ok()?.actor.principal
                    != ANONYMOUS
            }
        };
        Some(if has_identity { "EXTERNAL" } else { "ANONYMOUS" })
    }

    async fn sasl(&mut self) -> Result<Login> {
        let offered = Vec::from_iter(["PLAIN"].into_iter().chain(self.other_mechanism().await));
        self.out.extend_from_slice(SASL_HEADER);
        self.send(code::SASL_MECHANISMS, &[Field::Symbols(&offered)]);
        let left = || {
            DENIED.because(format!("the client has left without a login; it must use SASL {}", offered.join(" or ")))
        };
        let init = self.frame(code::SASL_INIT).await?.ok_or_else(left)?;
        let (answer, [mechanism, mut response]) = (&mut Bytes::new(), Frame::parse(&init)?.fields.fields());
        if mechanism.text() == Some("PLAIN") && response.bytes().is_none_or(<[u8]>::is_empty) {
            self.send(code::SASL_CHALLENGE, &[Field::Binary(&[])]);
            *answer = self.frame(code::SASL_RESPONSE).await?.ok_or_else(left)?;
            [response] = Frame::parse(answer)?.fields.fields();
        }
        let (services, logins, address) = (self.services, self.logins, self.visit.address);
        let login = match (
            mechanism.text(),
            &Vec::from_iter(response.bytes().unwrap_or_default().splitn(3, |byte| *byte == 0))[..],
        ) {
            (Some("PLAIN"), [meant, user, password]) if meant.is_empty() || meant == user => {
                Login::of(services, logins, (&String::from_utf8_lossy(user), password), address).await
            }
            (Some("ANONYMOUS" | "EXTERNAL"), _) => Login::of(services, logins, ("", b""), address).await,
            (other, _) => Err(DENIED.because(format!(
                "the login with {:.40} is not valid; the port has {}",
                other.unwrap_or_default(),
                offered.join(" and ")
            ))),
        };
        // The codes are ok, a temporary error of the system, and a wrong credential.
        let outcome =
            login.as_ref().err().map_or(0, |fault| if fault.is(UNAVAILABLE) || fault.is(LIMIT) { 4 } else { 1 });
        self.send(code::SASL_OUTCOME, &[Field::UByte(outcome)]);
        login
    }

    async fn open(&mut self, login: Option<Login>) -> Greeted {
        let Some(bytes) = self.frame(code::OPEN).await? else { return Ok(None) };
        let [container, _, frame_bytes_max, _, idle_ms, _, _, _, desired] = Frame::parse(&bytes)?.fields.fields();
        let (services, id) = (self.services, container.text().unwrap_or_default());
        LIMIT.unless(self.visit.has_place, NO_PLACE)?;
        let login = if let Some(login) = login {
            login
        } else {
            Login::of(services, self.logins, ("", b""), self.visit.address).await?
        };
        let (client, mut held) = (Client::new(services, login, id)?, None);
        if desired.has(SOLE) && client.device.is_none() {
            held = services.router.hold_alone(&format!("c/{}", client.origin)).await;
            LOCKED.unless(held.is_some(), "another connection has this container id, which JMS calls the client id")?;
        }
        let frame_bytes_max = frame_bytes_max.number().unwrap_or(BYTES_MAX).clamp(512, BYTES_MAX) as usize;
        let heartbeat = Value::number::<u32>(idle_ms)
            .filter(|ms| *ms > 0)
            .map(|ms| Duration::from_millis(HEARTBEAT_MS_MIN.max(u64::from(ms) / 2)));
        let silence_max = Some(services.config.silence_max).filter(|time| !time.is_zero());
        Ok(Some(Box::new(move |stream, out| {
            Amqp::new(Wire::new(stream, out, client, silence_max, heartbeat), frame_bytes_max, held).serve().boxed()
        })))
    }

    /// A refusal needs an `open`, too.
    fn answer(&mut self, refusal: Option<&Fault>) {
        let mut properties = vec![
            Field::Symbol("product"),
            Field::String("Tidemark"),
            Field::Symbol("version"),
            Field::String(env!("CARGO_PKG_VERSION")),
        ];
        properties.extend(
            refusal.iter().flat_map(|_| [Field::Symbol("amqp:connection-establishment-failed"), Field::Bool(true)]),
        );
        let (name, idle_ms) = (
            format!("tidemark-{}", self.services.cluster.broker.id()),
            self.services.config.silence_max.as_millis() as u32 / 2,
        );
        let (offered, none) =
            (Field::Symbols(&[SOLE, "ANONYMOUS-RELAY", "SHARED-SUBS", "DELAYED_DELIVERY"]), Field::Null);
        self.send(
            code::OPEN,
            &[
                Field::String(&name),
                none,
                Field::UInt(BYTES_MAX),
                Field::UShort(CHANNEL_MAX),
                Field::UInt(idle_ms),
                none,
                none,
                offered,
                none,
                Field::Map(&properties),
            ],
        );
        match refusal {
            // Qpid JMS knows a client id that is in use by this form.
            Some(fault) if fault.is(LOCKED) => {
                let (Fault { condition, text }, field) =
                    (INVALID.because(fault), ["invalid-field", "container-id"].map(Field::Symbol));
                self.send(
                    code::CLOSE,
                    &[Field::Composite(
                        code::ERROR,
                        &[Field::Symbol(&condition), Field::String(&text), Field::Map(&field)],
                    )],
                );
            }
            Some(fault) => self.send(code::CLOSE, &[Field::Raw(&fault.encode())]),
            None => {}
        }
    }
}
