//! A secured broker with an identity provider, and bridges in front of it.

use std::{net::SocketAddr, time::UNIX_EPOCH};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use harness::{Process, wait::TIMEOUT};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use super::client::Https;
use crate::security::fixture::{SecureBroker, Workspace};

pub const PASSWORD: &str = "correct:horse-ä";
pub const SECRET: &str = "0123456789abcdef";
pub const WRITE: &str = "POST /v1/streams/t/records";

fn signing_key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap()
}

pub fn token(user: &str, seconds_left: i64) -> String {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
    let claims = json!({"sub": user, "aud": "kafka", "iat": now - 7200, "exp": now + seconds_left});
    let text = [json!({"alg": "EdDSA", "kid": "1"}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{text}.{}", BASE64.encode(signing_key().sign(text.as_bytes())))
}

/// Starts a broker on which `alice` may use the topic `t` and the group `g`, and `bob` may do nothing.
pub fn start() -> SecureBroker {
    let workspace = Workspace::new();
    let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": BASE64.encode(signing_key().public_key())});
    workspace.write("jwks.json", &json!({"keys": [key]}).to_string());
    let settings = [
        "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", workspace.path("jwks.json").display()),
        "sasl.oauthbearer.expected.audience=kafka",
        "connection.failed.authentication.delay.ms=0",
        "offsets.topic.num.partitions=1",
        "tidemark.mqtt.listeners=127.0.0.1:0",
        &format!("tidemark.http.report.secrets=t:{SECRET}"),
        "tidemark.http.trusted.proxies=127.0.0.1",
    ];
    let broker = SecureBroker::start_in(workspace, &settings.join("\n"));
    broker.add_user("alice", PASSWORD);
    broker.add_user("bob", PASSWORD);
    for line in ["topic create t", "acl allow alice write t", "acl allow alice consume t --group g"] {
        broker.run(line).success();
    }
    broker
}

fn client(broker: &SecureBroker, address: SocketAddr) -> Https {
    Https { address, truststore: broker.workspace.path("certs/ca.pem"), keystore: None, headers: String::new() }
}

/// Returns an anonymous client of the broker's own bridge.
pub fn embedded(broker: &SecureBroker) -> Https {
    client(broker, broker.https())
}

/// Starts `tidemark bridge` with the login of `alice`, and returns an anonymous client of it.
pub fn standalone(broker: &SecureBroker, arguments: &str) -> (Process, Https) {
    let process = Process::start(broker.workspace.command(&format!(
        "bridge --client-config alice.properties --http 127.0.0.1:0 --json --log debug \
         --set ssl.keystore.location=certs/127.0.0.1/server.pem {arguments}"
    )));
    let banner: Value = process.await_line(TIMEOUT, |line| serde_json::from_str(line).ok()).unwrap();
    (process, client(broker, banner["http"].as_str().unwrap().parse().unwrap()))
}
