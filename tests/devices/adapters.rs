//! Telemetry and events over HTTP and MQTT, gateways, and the limits of a tenant.

use harness::{http::Http, mqtt::*, until};
use serde_json::json;

use super::setup::*;
use crate::program::parsed;

const EMPTY: &str = "application/vnd.eclipse-hono-empty-notification";

#[test]
fn both_adapters_write_honos_records() {
    let (broker, pump) = acme();
    assert!(cli(&broker, "device list acme --json").json()["last-contact"].is_null());
    put(
        &broker,
        "tenants/acme",
        &json!({"defaults": {"ttl": 5, "site": "all", "n": 1}, "resource-limits": {"max-ttl": 60}}),
    );
    put(&broker, "devices/acme/pump", &json!({"defaults": {"site": "own", "device_id": "forged"}}));
    assert_eq!([pump.post(&broker), pump.ask(&broker, "POST /event?hono-ttl=90").status], [202; 2]);
    let mut mqtt = pump.connect(&broker);
    retain(&mut mqtt, "t/?content-type=text%2Fplain", "21.5");
    mqtt.publish("event/acme/pump", "alarm");
    until("the contact is stored", || metric(&broker, "devices_activity_bytes") > 0);

    let broker = power_cut(broker);
    let (telemetry, events) = (records(&broker, "hono.telemetry.acme"), records(&broker, "hono.event.acme"));
    let common = json!({"key": "pump", "device_id": "pump", "site": "own", "n": "1", "ttd": null});
    telemetry.iter().chain(&events).for_each(|record| assert_has(record, &common));
    assert_has(
        &telemetry[0],
        &json!({"qos": "0", "orig_adapter": "hono-http", "orig_address": "/telemetry", "ttl": null}),
    );
    assert_has(
        &telemetry[1],
        &json!({"qos": "1", "orig_adapter": "hono-mqtt", "content-type": "text/plain", "x-opt-retain": "true"}),
    );
    assert_has(&events[0], &json!({"ttl": "60000", "creation-time": events[0]["timestamp"].to_string()}));
    assert_has(&events[1], &json!({"ttl": "5000", "value": "alarm", "content-type": "application/octet-stream"}));
    assert!(cli(&broker, "device list acme --json").json()["last-contact"].is_string());
}

#[test]
fn refusals_have_honos_statuses_and_reveal_nothing() {
    let (broker, pump) = acme();
    for (line, headers, body, status) in [
        ("POST /telemetry", &[][..], "", 400),
        ("POST /telemetry", &[("Content-Type", EMPTY)], "x", 400),
        ("POST /event", &[("qos-level", "0")], "x", 400),
        ("POST /telemetry", &[], &"x".repeat(2049), 413),
        ("POST /command/res/201a", &[], "x", 400),
        ("POST /command/res/nonsense?hono-cmd-status=200", &[], "x", 400),
        ("PUT /telemetry/other/pump", &[], "x", 403),
        ("POST /telemetry", &[("Content-Type", EMPTY), ("hono-ttd", "soon")], "", 202),
    ] {
        assert_eq!(pump.begin(&broker, line, headers, body).receive().status, status, "{line} {headers:?}");
    }
    let [first, others @ ..] = ["pump@acme", "nobody@acme", "pump@nobody", "pump"]
        .map(|user| Device::with(user, "wrong").ask(&broker, "POST /event"));
    assert!(others.iter().all(|other| (other.status, &other.body) == (401, &first.body)));
    let refusal = |connect: Connect<'_>| connect.try_to(broker.port("device-mqtt")).unwrap_err().unwrap();
    assert_eq!([Connect::default(), Connect::user("pump@acme", "wrong")].map(refusal), [0x86; 2]);
    for (off, on, expected) in [
        ("device disable acme pump", "device enable acme pump", (404, 0x86)),
        ("tenant set acme --enabled false", "tenant set acme --enabled true", (403, 0x87)),
    ] {
        let connected = pump.connect(&broker);
        cli(&broker, off).success();
        assert_eq!((connected.end(), (pump.post(&broker), refusal(pump.login()))), (Some(0x87), expected));
        cli(&broker, on).success();
    }
    put(
        &broker,
        "tenants/acme",
        &json!({"adapters": [{"type": "hono-mqtt", "enabled": true, "device-authentication-required": false}]}),
    );
    assert_eq!(pump.post(&broker), 403);
    Connect::default().to(broker.port("device-mqtt")).publish("t/acme/pump", "open");
}

#[test]
fn a_gateway_acts_only_for_its_devices() {
    let ((broker, pump), put_as) = (acme(), |id| format!("PUT /telemetry//{id}"));
    let gateway = Device::add(&broker, "acme gateway");
    Device::add(&broker, "acme aa:bb --via gateway");
    assert_eq!(["aa%3Abb", "pump", "new"].map(|id| gateway.ask(&broker, &put_as(id)).status), [202, 403, 403]);
    assert_eq!(pump.ask(&broker, &put_as("aa:bb")).body, pump.ask(&broker, &put_as("new")).body);
    put(&broker, "devices/acme/gateway", &json!({"memberOf": ["hall"], "authorities": ["auto-provisioning-enabled"]}));
    put(&broker, "devices/acme/pump", &json!({"viaGroups": ["hall"]}));
    assert_eq!(["pump", "new"].map(|id| gateway.ask(&broker, &put_as(id)).status), [202, 202]);
    assert_has(
        &records(&broker, "hono.event.acme")[0],
        &json!({"key": "new", "gateway_id": "gateway", "hono_registration_status": "NEW"}),
    );
    cli(&broker, "device disable acme gateway").success();
    assert_eq!(gateway.ask(&broker, &put_as("pump")).status, 403);
}

#[test]
fn an_mqtt_device_chooses_what_an_error_does() {
    let (broker, pump) = acme();
    assert_eq!(pump.connect(&broker).try_publish(&Message::new(QOS1, "nonsense", "x")), None);
    let mut mqtt = pump.connect(&broker).subscribed("error///#", 0);
    assert_eq!(["#", "command/other//req/#"].map(|filter| mqtt.try_subscribe(filter, 0)), [Some(0x80); 2]);
    for (flags, topic, bytes, error, is_acknowledged) in [
        (QOS1, "nonsense", 1, "unknown/1/404", true),
        (0, "e", 1, "e/-1/400", false),
        (QOS1, "t/?on-error=skip-ack&correlation-id=c7", 0, "t/c7/400", false),
        (QOS1, "telemetry", 2049, "telemetry/1/413", true),
    ] {
        mqtt.send(&Message::new(flags, topic, &"x".repeat(bytes)).encode(false));
        let message = mqtt.receive();
        assert_eq!(message.topic, format!("error///{error}"));
        assert!(error.ends_with(&parsed(&message.payload)["code"].to_string()));
        assert!(!is_acknowledged || mqtt.expect(PUBACK) == 0x80);
    }
    mqtt.send(&Message::new(0, "t", &"x".repeat(2200)).encode(false));
    assert_eq!(mqtt.end(), Some(0x95));
}

#[test]
fn a_tenant_at_its_limits_stops_no_other() {
    let (mut broker, pump) = acme();
    cli(&broker, "tenant add other --quota 8kbit/s").success();
    let (other, volume) =
        (Device::add(&broker, "other pump"), json!({"effective-since": "2020-01-01T00:00:00Z", "max-bytes": 250}));
    put(
        &broker,
        "tenants/acme",
        &json!({"minimum-message-size": 100, "resource-limits": {"max-connections": 1, "data-volume": volume}}),
    );
    let [replaced, _only] = [(); 2].map(|()| Connect { id: "same", ..pump.login() }.to(broker.port("device-mqtt")));
    assert_eq!(replaced.end(), Some(0x8E));
    assert_eq!(pump.login().try_to(broker.port("device-mqtt")).unwrap_err(), Some(0x97));
    assert_eq!([&pump, &pump, &pump, &other].map(|one| one.post(&broker)), [202, 202, 429, 202]);
    broker.terminate();
    let broker = broker.restart();
    assert!(pump.ask(&broker, "POST /event").header("retry-after").is_some(), "the volume outlives a restart");
    until("the quota is used up", || {
        other.begin(&broker, "POST /event", &[], &"x".repeat(2000)).receive().status == 429
    });
    put(&broker, "tenants/acme", &json!({"ext": {"max-messages-per-second": 1}}));
    [202, 429, 202].into_iter().for_each(|status| until("the rate decides", || pump.post(&broker) == status));
}

#[test]
fn the_port_for_devices_has_nothing_else_and_tenants_can_share_topics() {
    let broker = options()
        .set("tidemark.devices.http.listeners", "127.0.0.1:0")
        .set("tidemark.devices.topic.template", "iot.{kind}")
        .start();
    let [one, two] = ["one", "two"].map(|tenant| {
        cli(&broker, &format!("tenant add {tenant}")).success();
        Device::add(&broker, &format!("{tenant} pump"))
    });
    let mut http = Http::connect(broker.port("device-http"));
    assert_eq!(["/", "/v1/tenants", "/v1/streams", "/metrics"].map(|path| http.get(path).status), [404; 4]);
    http.send("POST", "/telemetry", &[("Authorization", &two.basic())], b"x");
    assert_eq!((http.receive().status, &records(&broker, "iot.telemetry")[0]["tenant_id"]), (202, &json!("two")));
    cli(&broker, "device command two pump stop --ttl 1h").success();
    assert_eq!([one.next_command(&broker, 1), two.next_command(&broker, 30)], [None, Some("stop".into())]);
}
