//! Hono's management API.

use std::thread;

use harness::until;
use serde_json::{Value, json};

use super::setup::*;

fn password(auth_id: &str, secrets: &Value) -> Value {
    json!([{"type": "hashed-password", "auth-id": auth_id, "secrets": secrets}])
}

#[test]
fn each_rule_of_the_api_has_its_status() {
    let (broker, _) = acme();
    let (none, bcrypt) = (
        || Value::Null,
        |start| json!([{"hash-function": "bcrypt", "pwd-hash": format!("{start}{}", ".".repeat(53))}]),
    );
    for (line, body, status) in [
        ("POST tenants/acme", none(), 409),
        ("POST tenants/a%20b", none(), 400),
        ("POST tenants/x.__tidemark_y", none(), 400),
        ("POST tenants/b", json!({"enable": true}), 400),
        ("POST tenants/b", json!({"enabled": "yes"}), 400),
        ("POST tenants/b", json!({"adapters": []}), 400),
        ("POST tenants/b", json!({"adapters": [{"type": "a"}, {"type": "a"}]}), 400),
        ("POST tenants/b", json!({"trusted-ca": [{"cert": "AAAA"}]}), 400),
        ("POST tenants/b", json!({"ext": {"a": "x".repeat(2048)}}), 413),
        ("POST tenants/b?edge=nowhere", none(), 400),
        ("POST tenants/b?user=ann", none(), 409),
        (
            "POST tenants/b",
            json!({"alias": "bee", "registration-limits": {"max-devices": 1, "max-credentials-per-device": 0}}),
            201,
        ),
        ("POST tenants", json!({"alias": "bee"}), 409),
        ("POST devices/b/aa%3Abb", none(), 201),
        ("POST devices/b", none(), 403),
        ("PUT credentials/b/aa:bb", password("a", &bcrypt("$2a$10$")), 403),
        ("POST devices/nobody/a", none(), 404),
        ("POST devices/acme/a", json!({"memberOf": ["g"], "via": ["x"]}), 400),
        ("POST devices/acme/a", none(), 201),
        ("PUT devices/acme/a", none(), 400),
        ("PUT devices/acme/a stale", json!({}), 412),
        ("DELETE devices/acme/a stale", none(), 412),
        ("PUT devices/acme/nobody", json!({}), 404),
        ("PUT credentials/acme/a", password("pump", &bcrypt("$2a$10$")), 409),
        ("PUT credentials/acme/a", password("a", &bcrypt("$2y$10$")), 400),
        ("PUT credentials/acme/a", password("a", &bcrypt("$2a$11$")), 400),
        ("PUT credentials/acme/a", password("a", &json!([])), 400),
        ("PUT credentials/acme/a", password("a", &json!([{}])), 400),
        ("PUT credentials/acme/a", password("a", &json!([{"id": "unknown"}])), 400),
        ("PUT credentials/acme/a", password("a", &json!([{"pwd-plain": "x".repeat(73)}])), 400),
        (
            "PUT credentials/acme/a",
            json!([{"type": "own-type", "auth-id": "a", "more": 1, "secrets": [{"any": 2}]}]),
            204,
        ),
        ("GET devices/acme?pageSize=201", none(), 400),
        ("DELETE devices/acme/", none(), 404),
        ("DELETE devices/acme", none(), 204),
        ("GET devices/acme", none(), 404),
    ] {
        let response = manage(&broker, line, &body);
        assert_eq!(response.status, status, "{line} {body}: {}", response.body.escape_ascii());
    }
    let created = manage(&broker, "POST devices/acme", &json!({"upstream-message-mapper": "m"}));
    let path = format!("devices/acme/{}", created.json()["id"].as_str().unwrap());
    assert_eq!(
        (created.header("location").unwrap(), created.header("etag")),
        (&*format!("/v1/{path}"), get(&broker, &path).header("etag"))
    );
    assert!(created.header("warning").unwrap().contains("no effect"));
}

#[test]
fn secrets_rotate_and_are_never_shown_or_stored_in_the_clear() {
    let (broker, first) = acme();
    let (mut all, second) = (get(&broker, "credentials/acme/pump").json(), Device::with("pump@acme", "second:päss"));
    let connected = first.connect(&broker);
    all[0]["secrets"].as_array_mut().unwrap().push(json!({"pwd-plain": second.password}));
    all.as_array_mut().unwrap().push(json!({"type": "psk", "auth-id": "k", "secrets": [{"key": "c2VjcmV0LWtleQ=="}]}));
    put(&broker, "credentials/acme/pump", &all);
    assert_eq!(
        [&first, &second, &second, &Device::with("pump@acme", "other")].map(|one| one.post(&broker)),
        [202, 202, 202, 401]
    );
    let mut all = get(&broker, "credentials/acme/pump").json();
    assert!(!["pwd", "salt", "key", "function"].iter().any(|word| all.to_string().contains(word)), "{all}");
    let stored = cli(&broker, "consume __tidemark_devices").success();
    assert!(
        stored.contains("$2a$10$")
            && ![&first.password, &second.password, "c2VjcmV0LWtleQ"].iter().any(|secret| stored.contains(secret))
    );

    all[0]["secrets"][0]["not-after"] = "2001-01-01T00:00:00+01:00".into();
    put(&broker, "credentials/acme/pump", &all);
    assert_eq!(connected.end(), Some(0x87));
    let broker = power_cut(broker);
    assert_eq!([first.post(&broker), second.post(&broker)], [401, 202]);
    let third = Device::of(&cli(&broker, "device password acme pump --json").success());
    assert_eq!([second.post(&broker), third.post(&broker)], [401, 202]);
    cli(&broker, "tenant delete acme").success();
    until("the rows of the tenant are gone", || metric(&broker, "devices_registry_bytes") == 0);
    cli(&broker, "tenant add acme").success();
    assert_eq!(third.post(&broker), 401);
}

#[test]
fn a_search_filters_sorts_and_counts_pages() {
    let (broker, _) = acme();
    for (id, device) in [
        ("a", json!({"ext": {"n": 10}, "via": ["pump"]})),
        ("b", json!({"ext": {"n": 9}, "enabled": false})),
        ("c", json!({"memberOf": ["g"]})),
    ] {
        manage(&broker, &format!("POST devices/acme/{id}"), &device);
    }
    for (query, total, ids) in [
        ("pageSize=3&pageOffset=1", 4, "pump"),
        ("isGateway=true", 2, "c pump"),
        ("filterJson={'field':'/id','value':'?'}&filterJson={'field':'/enabled','value':true}", 2, "a c"),
        ("sortJson={'field':'/ext/n'}", 4, "c pump b a"),
        ("sortJson={'field':'/id','direction':'desc'}&pageSize=1", 4, "pump"),
    ] {
        let found = get(
            &broker,
            &format!("devices/acme?{}", query.replace('\'', "%22").replace('{', "%7B").replace('}', "%7D")),
        )
        .json();
        let listed: Vec<_> =
            found["result"].as_array().unwrap().iter().map(|one| one["id"].as_str().unwrap()).collect();
        assert_eq!((&found["total"], &*listed.join(" ")), (&json!(total), ids), "{query}");
    }
}

#[test]
fn writers_on_three_brokers_lose_no_update_and_give_an_alias_away_once() {
    let three = three();
    assert_eq!(manage(three.broker(1), "POST tenants/counter", &json!({"ext": {"n": 0}})).status, 201);
    let write = |id| {
        let (broker, mut updates) = (three.broker(id), 0);
        let status = manage(broker, &format!("POST tenants/t{id}"), &json!({"alias": "same"})).status;
        while updates < 10 {
            let current = get(broker, "tenants/counter");
            let next = json!({"ext": {"n": current.json()["ext"]["n"].as_u64().unwrap() + 1}});
            updates += u32::from(
                manage(broker, &format!("PUT tenants/counter {}", current.header("etag").unwrap()), &next).status
                    == 204,
            );
        }
        status
    };
    let mut statuses =
        thread::scope(|scope| [1, 2, 3].map(|id| scope.spawn(move || write(id))).map(|thread| thread.join().unwrap()));
    statuses.sort_unstable();
    assert_eq!((statuses, &get(three.broker(2), "tenants/counter").json()["ext"]["n"]), ([201, 409, 409], &json!(30)));
    let connected = Device::add(three.broker(1), "counter a").connect(three.broker(2));
    cli(three.broker(3), "device disable counter a").success();
    assert_eq!(connected.end(), Some(0x87));
}
