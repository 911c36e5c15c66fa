//! A tenant with one device on a fake broker.

use std::{future::poll_fn, sync::Arc, time::Duration};

use tidemark_client::{
    KafkaError,
    wire::{
        devices::{ManageDevicesRequest, Parameter, REGISTRY_TOPIC},
        health::HealthSource,
        own_topics::CLAIMS,
    },
};
use tidemark_record::{BatchBuilder, BatchHeader, builder};
use tidemark_server_gateway::{LocalBroker, Permission, credential, fake::FakeBroker};

use crate::{error::Result, *};

struct Site {
    broker: Arc<FakeBroker>,
    service: Arc<DeviceService>,
}

impl Site {
    async fn start() -> (Self, Arc<Devices>, Client, Subject) {
        let (broker, topics) = (FakeBroker::new(), TopicTemplate::parse("hono.{kind}.{tenant}").unwrap());
        let config =
            DevicesConfig { topics, payload_bytes_max: 10, body_bytes_max: 1000, ack_timeout: Duration::from_secs(1) };
        let site = Self { service: DeviceService::new(broker.clone(), config), broker };
        let password = r#"[{"type":"hashed-password","auth-id":"d","secrets":[{"pwd-plain":"right"}]}]"#;
        assert_eq!(site.call("POST", "tenants", "", "{}").await, 201);
        assert_eq!(site.call("POST", "devices", "d", "{}").await, 201);
        assert_eq!(site.call("PUT", "credentials", "d", password).await, 204);
        let (devices, client) = (site.service.devices().await.unwrap(), site.log_in("d@t", "right").await.unwrap());
        let subject = devices.authorize(&client, "", "", false).await.unwrap();
        (site, devices, client, subject)
    }

    async fn call(&self, method: &str, resource: &str, device: &str, body: &'static str) -> i16 {
        let [method, resource, tenant, device] = [method, resource, "t", device].map(str::to_owned);
        let parameters = vec![Parameter::new("content-type", "application/json"), Parameter::new("command", "stop")];
        let request = ManageDevicesRequest { method, resource, tenant, device, parameters, body: body.into() };
        self.service.manage(FakeBroker::user("operator"), request).await.status
    }

    fn append_undecodable(&self, topic: &str) {
        let mut batch = BatchBuilder::new();
        batch.append_plain(0, Some(b"key"), None);
        let sound = batch.build().unwrap();
        let mut state = self.broker.state();
        let log = state.logs.get_mut(topic).unwrap();
        let base_offset = log.last().map_or(0, |(header, _)| header.next_offset());
        let header = BatchHeader { base_offset, ..BatchHeader::parse(&sound).unwrap() };
        log.push((header, builder::sealed(header, b"\xff\xff")));
    }

    async fn log_in(&self, user: &str, password: &str) -> Result<Client> {
        let (address, credential) = (FakeBroker::user(user).address, credential(user, password.as_bytes()));
        let attempt = LoginAttempt { adapter: Adapter::Http, address, credential, handshake: None, client_id: "" };
        self.service.devices().await?.log_in(attempt).await
    }
}

fn event(payload: &'static str) -> Upload<'static> {
    Upload { payload: payload.into(), ..Upload::default() }
}

#[tokio::test(start_paused = true)]
async fn a_message_is_charged_to_its_tenant_without_the_adapter() {
    let (site, devices, client, subject) = Site::start().await;
    site.broker.state().pause = Duration::from_secs(3);
    let (commit, paused_until) = devices.upload(&client, &subject, event("hot")).await.unwrap();
    assert_eq!((commit.await, paused_until.is_some()), (Ok(()), true));
    assert_eq!(site.broker.values("hono.event.t"), ["hot"]);
    assert_eq!(site.broker.state().charged, [(Tenant::principal("t"), [153, 0])].into());
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_not_stored_says_so() {
    let (site, devices, client, subject) = Site::start().await;
    let oversized = devices.upload(&client, &subject, event("eleven byte")).await;
    assert_eq!(oversized.err().map(|error| error.cause), Some(Cause::TooLarge));
    site.broker.state().produce_error = KafkaError::NOT_LEADER_OR_FOLLOWER;
    let (commit, _) = devices.upload(&client, &subject, event("hot")).await.unwrap();
    assert_eq!(commit.await.unwrap_err().cause, Cause::Unavailable);
    assert_eq!(site.broker.state().metrics["tidemark_devices_messages_failed_total"], 1);
}

#[tokio::test(start_paused = true)]
async fn failed_logins_look_alike_and_differ_only_in_the_audit_log() {
    let (site, ..) = Site::start().await;
    let mut failures = Vec::new();
    site.broker.state().audit.clear();
    for (user, password) in [("d@t", "wrong"), ("other@t", "right"), ("d@other", "right")] {
        let began = tokio::time::Instant::now();
        failures.push((site.log_in(user, password).await.err().unwrap(), began.elapsed()));
    }
    assert!(failures.iter().all(|one| *one == failures[0]), "{failures:?}");
    assert_eq!(site.broker.state().audit[2], "d@other failed: the tenant is unknown");
}

#[tokio::test(start_paused = true)]
async fn a_device_acts_only_for_itself_and_only_while_it_is_enabled() {
    let (site, devices, client, subject) = Site::start().await;
    assert_eq!(site.call("POST", "devices", "neighbour", "{}").await, 201);
    assert_eq!(devices.authorize(&client, "t", "neighbour", true).await.err().unwrap().cause, Cause::Forbidden);
    let refused = devices.until_refused(client, subject.tenant, subject.device);
    assert_eq!(site.call("PUT", "devices", "d", r#"{"enabled":false}"#).await, 204);
    tokio::time::timeout(Duration::from_secs(1), refused).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_command_needs_the_permission_and_the_quota_of_its_sender() {
    let (site, devices, client, subject) = Site::start().await;
    let wait = devices.wait(&client, &subject, false);
    site.broker.state().denied = vec![("operator", Permission::Write("hono.command.t"))];
    assert_eq!(site.call("POST", "commands", "d", "1").await, 403);
    site.broker.state().denied.clear();
    site.broker.state().pause = Duration::from_secs(1);
    assert_eq!(site.call("POST", "commands", "d", "2").await, 429);
    site.broker.state().pause = Duration::ZERO;
    assert_eq!(site.call("POST", "commands", "d", "3").await, 202);
    let offer = tokio::time::timeout(Duration::from_secs(5), poll_fn(|context| wait.poll_offer(context))).await;
    assert_eq!(offer.unwrap().unwrap().command.payload, "3");
}

#[tokio::test(start_paused = true)]
async fn the_limit_counts_the_devices_that_a_tenant_has_now() {
    let ((site, ..), limit) = (Site::start().await, r#"{"registration-limits":{"max-devices":2}}"#);
    for (method, resource, device, body, status) in [
        ("PUT", "tenants", "", limit, 204),
        ("PUT", "devices", "d", "{}", 204),
        ("POST", "devices", "e", "{}", 201),
        ("POST", "devices", "f", "{}", 403),
        ("DELETE", "devices", "d", "", 204),
        ("POST", "devices", "f", "{}", 201),
        ("POST", "devices", "g", "{}", 403),
        ("GET", "devices", "", "", 200),
        ("DELETE", "devices", "", "", 204),
        ("GET", "devices", "", "", 404),
    ] {
        assert_eq!(site.call(method, resource, device, body).await, status, "{method} {resource} {device}");
    }
}

#[tokio::test(start_paused = true)]
async fn logins_follow_each_change_of_a_tenant() {
    let (site, devices, ..) = Site::start().await;
    let open = r#"{"adapters":[{"type":"hono-mqtt","enabled":true,"device-authentication-required":false}]}"#;
    for (body, is_open) in [(open, true), ("{}", false), (open, true)] {
        assert_eq!(site.call("PUT", "tenants", "", body).await, 204);
        assert_eq!([Adapter::Mqtt, Adapter::Http].map(|adapter| devices.has_open_tenant(adapter)), [is_open, false]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_upkeep_and_an_unreadable_table_are_problems() {
    let (site, ..) = Site::start().await;
    let problems = async || {
        tokio::time::sleep(Duration::from_secs(120)).await;
        format!("{:?}", site.broker.jobs().problems())
    };
    assert_eq!(problems().await, "[]");
    site.append_undecodable(REGISTRY_TOPIC);
    let found = problems().await;
    assert!(found.contains("the state in topic __tidemark_devices cannot be read"), "{found}");
    assert!(found.contains("the registry of devices is not kept up"), "{found}");
    assert!(format!("{:?}", site.service.problems()).contains("the registry of devices is not kept up"));
}

#[tokio::test(start_paused = true)]
async fn the_position_behind_skipped_commands_waits_for_their_loss() {
    let (site, ..) = Site::start().await;
    let stored_rows = async || {
        tokio::time::sleep(Duration::from_secs(25)).await;
        site.broker.values(CLAIMS.name).len()
    };
    site.broker.create(CLAIMS.name);
    let before = stored_rows().await;
    site.broker.state().holds_losses = true;
    site.append_undecodable("hono.command.t");
    assert_eq!(stored_rows().await, before);
    assert_eq!(site.broker.state().losses.len(), 1);
    site.broker.state().holds_losses = false;
    assert!(stored_rows().await > before);
}
