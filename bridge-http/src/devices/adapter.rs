//! Hono's HTTP adapter: telemetry, events, and commands in the response to either.

use std::{future::poll_fn, sync::Arc, time::Duration};

use axum::{
    extract::Request,
    http::{
        Method,
        header::{AUTHORIZATION, ORIGIN},
        request::Parts,
    },
    response::Response,
};
use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_client::wire::tenancy::PAYER_PREFIX;
use tidemark_devices::{Adapter, Cause, Client, DeviceError, Devices, Kind, LoginAttempt, Subject, Upload, Wait};
use tokio::time::sleep;

use super::response::{Refusal, respond, route, segments};
use crate::{
    bridge::{Bridge, DeviceRoutes, admission::check_service, route::Route},
    http::{
        credential,
        guard::Exchange,
        query::Query,
        schema::{any, integer},
    },
};

const TTD: &str = "hono-ttd";
const TTL: &str = "hono-ttl";
const STATUS: &str = "hono-cmd-status";
const EXPOSED: &str = "hono-command, hono-cmd-req-id, hono-cmd-target-device";

pub(crate) fn routes() -> Vec<Route> {
    const TELEMETRY: &str = "Stores the telemetry of a device, and can return a command.";
    const EVENT: &str = "Stores an event of a device, and can return a command.";
    const RESPONSE: &str = "Stores the response of a device to a command.";
    let rows = [
        (Method::POST, "/telemetry", "sendTelemetry", TELEMETRY),
        (Method::PUT, "/telemetry/{tenant}/{device}", "sendTelemetryOfDevice", TELEMETRY),
        (Method::PUT, "/telemetry//{device}", "sendTelemetryAsGateway", TELEMETRY),
        (Method::POST, "/event", "sendEvent", EVENT),
        (Method::PUT, "/event/{tenant}/{device}", "sendEventOfDevice", EVENT),
        (Method::PUT, "/event//{device}", "sendEventAsGateway", EVENT),
        (Method::POST, "/command/res/{request}", "sendResponse", RESPONSE),
        (Method::PUT, "/command/res/{tenant}/{device}/{request}", "sendResponseOfDevice", RESPONSE),
        (Method::PUT, "/command/res//{device}/{request}", "sendResponseAsGateway", RESPONSE),
        (Method::GET, "/command", "waitForCommand", "Returns the next command of a device."),
    ];
    let describe = |(method, path, id, summary)| {
        let route =
            route(method, path, id, summary, |bridge, devices, request| serve(bridge, devices, request).boxed())
                .public();
        let route = match summary {
            RESPONSE => route.query(STATUS, integer(), "The status of the command. It can also be a header."),
            TELEMETRY => route
                .query(TTD, integer(), "The seconds to wait for a command. It can also be a header.")
                .header("qos-level", integer(), "0 or 1."),
            EVENT => route.query(TTD, integer(), "As for telemetry.").query(
                TTL,
                integer(),
                "The seconds for which the event is of use.",
            ),
            _ => {
                return route
                    .query("wait", integer(), "The seconds to wait.")
                    .response(200, "*/*", any())
                    .status(204, "No command has arrived.");
            }
        };
        route.body("*/*", any()).response(200, "*/*", any()).status(202, "The message is committed.")
    };
    rows.into_iter().map(describe).collect()
}

async fn log_in(bridge: &Bridge, routes: &DeviceRoutes, devices: &Devices, head: &Parts) -> Result<Client, Refusal> {
    let proxies = &bridge.config.trusted_proxies;
    let (mut credential, address) = credential::read(head, proxies, !routes.is_exclusive)?;
    // A port for devices has no other use, so an operator who opens it without TLS means it to take passwords.
    if let Some(header) = head.headers.get(AUTHORIZATION).filter(|_| routes.is_exclusive) {
        credential = credential::parse(header).ok_or_else(credential::unauthorized)?;
    }
    let handshake = credential::connection_logins(head, proxies).and_then(|logins| logins.unverified());
    Ok(devices.log_in(LoginAttempt { adapter: Adapter::Http, address, credential, handshake, client_id: "" }).await?)
}

async fn serve(bridge: Bridge, routes: DeviceRoutes, request: Request) -> Result<Response, Refusal> {
    check_service(&bridge, None)?;
    let ((head, body), devices) = (request.into_parts(), routes.service.devices().await?);
    let (path, query) = (segments(&head.uri), Query::parse_known(head.uri.query(), &[TTD, TTL, STATUS, "wait"])?);
    let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok()).map(str::trim);
    let option = |name: &str| header(name).or(query.text(name));
    let client = log_in(&bridge, &routes, &devices, &head).await?;
    let (kind, names) = match (&*path[0], &path[1..], header("qos-level")) {
        ("command", [_, names @ .., request], _) => {
            (Some(Kind::Response(request, option(STATUS).unwrap_or_default())), names)
        }
        ("command", names, _) => (None, names),
        ("telemetry", names, qos @ (None | Some("0" | "1"))) => {
            (Some(Kind::Telemetry((qos == Some("1")).into())), names)
        }
        ("event", names, None | Some("1")) => (Some(Kind::Event), names),
        _ => return Err(Cause::Invalid.because("qos-level must be 0 or 1, and 1 for an event").into()),
    };
    let ([tenant, device], is_message) =
        ([0, 1].map(|place| names.get(place).map_or("", String::as_str)), path[0] != "command");
    let subject = devices.authorize(&client, tenant, device, is_message).await?;
    let bridge = bridge.for_user(&[PAYER_PREFIX, &subject.tenant.id].concat());
    let _part = bridge.take_request()?;
    let body = bridge.bodies().collect(body).await?;
    if let seconds @ 1.. = devices.charge(&client, &subject.tenant, 0).as_millis().div_ceil(1000) {
        let error =
            Cause::Limited.because("the devices of the tenant have exceeded their producer_byte_rate").to_json();
        return Ok(respond(
            429,
            &[("content-type", "application/json"), ("retry-after", &seconds.to_string())],
            error.into(),
        ));
    }
    let asked_s = match kind {
        None if head.method == Method::GET => Some(query.number("wait", u64::MAX)?.unwrap_or(0).max(1)),
        _ => option(TTD).and_then(|seconds| seconds.parse().ok()).filter(|_| is_message),
    };
    let wait_s =
        asked_s.unwrap_or(0).min(subject.tenant.wait_max_s()).min(bridge.config.idle_timeout.as_secs() * 4 / 5);
    let wait = (wait_s > 0).then(|| devices.wait(&client, &subject, device.is_empty()));
    if let Some(kind) = kind {
        let mut headers = vec![("content-encoding", header("content-encoding").unwrap_or_default().to_owned())];
        headers.extend(wait.as_ref().map(|_| ("ttd", wait_s.to_string())));
        let (address, content_type) =
            (head.uri.path_and_query().map_or("", |path| path.as_str()), header("content-type").unwrap_or_default());
        let upload = Upload {
            kind,
            address,
            content_type,
            payload: body.bytes.clone(),
            ttl_s: option(TTL).and_then(|seconds| seconds.parse().ok()),
            headers,
        };
        let (committed, _) = devices.upload(&client, &subject, upload).await?;
        committed.await?;
    }
    drop(body);
    let command = match wait {
        Some(wait) => await_command(&bridge, &devices, &head, (client, subject), wait, wait_s).boxed().await,
        None => None,
    };
    Ok(command.unwrap_or_else(|| respond(if kind.is_some() { 202 } else { 204 }, &[], Bytes::new())))
}

async fn await_command(
    bridge: &Bridge,
    devices: &Devices,
    head: &Parts,
    (client, subject): (Client, Subject),
    wait: Wait,
    wait_s: u64,
) -> Option<Response> {
    let exchange = head.extensions.get::<Arc<Exchange>>().cloned().unwrap_or_default();
    let own = client.login().map_or(&*subject.device, |(_, own)| own).to_owned();
    let mut offer = tokio::select! {
        biased;
        () = exchange.client_ended() => None,
        offer = poll_fn(|context| wait.poll_offer(context)) => offer,
        DeviceError { .. } = devices.until_refused(client, subject.tenant, own.clone()) => None,
        () = sleep(Duration::from_secs(wait_s)) => None,
        () = bridge.stopped() => None,
    }?;
    offer.begin()?;
    let command = offer.command.clone();
    let headers = [
        ("hono-command", &*command.name),
        ("hono-cmd-req-id", &command.request_id),
        ("hono-cmd-target-device", if command.device == own { "" } else { &command.device }),
        ("content-type", &command.content_type),
        ("cache-control", "no-store"),
        ("access-control-expose-headers", if head.headers.contains_key(ORIGIN) { EXPOSED } else { "" }),
    ];
    offer.confirm();
    Some(respond(200, &headers, command.payload.clone()))
}
