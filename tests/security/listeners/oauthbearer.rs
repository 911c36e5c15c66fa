//! OAUTHBEARER: the checks of a token, and an identity provider that rotates its keys or fails.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::Arc,
    time::UNIX_EPOCH,
};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use harness::{eventually, wait::TIMEOUT};
use ring::{
    hmac,
    signature::{Ed25519KeyPair, KeyPair},
};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tidemark_system::Mutex;

use super::{
    authority::self_signed,
    client::{Client, SASL_AUTHENTICATION_FAILED, crypto, parse_keystore},
    server::{AUTHORIZER, Directory, Server},
};

fn start(dir: &Directory, url: &str, more: &str) -> Server {
    dir.start(&[
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
        "sasl.oauthbearer.expected.audience=events,kafka",
        "sasl.oauthbearer.expected.issuer=provider",
        r"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\",
        r#"  org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location="ca.pem";"#,
        AUTHORIZER,
        "super.users=User:alice",
        more,
    ])
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

fn key(id: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[id; 32]).unwrap()
}

fn key_set(id: u8) -> String {
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": id.to_string(), "x": encode(key(id).public_key())}]})
        .to_string()
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Returns a valid token after applying the changes to its header and its claims. A null removes a field.
fn token(key_id: u8, changes: &Value) -> String {
    let mut header = json!({"alg": "EdDSA", "kid": key_id.to_string()});
    let mut claims =
        json!({"sub": "alice", "iss": "provider", "aud": ["other", "kafka"], "iat": now(), "exp": now() + 600});
    for (name, value) in changes.as_object().into_iter().flatten() {
        let part = if ["alg", "kid", "crit"].contains(&name.as_str()) { &mut header } else { &mut claims };
        part[name] = value.clone();
        part.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    }
    let text = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
    let signature = match header["alg"].as_str() {
        Some("none") => String::new(),
        Some("HS256") => {
            encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key(key_id).public_key().as_ref()), text.as_bytes()))
        }
        _ => encode(key(key_id).sign(text.as_bytes())),
    };
    format!("{text}.{signature}")
}

/// Returns the connection and the lifetime of its session, or the broker's error message.
fn login(server: &Server, token: &str) -> Result<(Client, i64), String> {
    let mut client = server.connect("kafka");
    let response = client.login("OAUTHBEARER", format!("n,,\x01auth=Bearer {token}\x01trace=1\x01\x01"));
    assert_eq!(response.error_code, 0);
    if response.auth_bytes.is_empty() {
        return Ok((client, response.session_lifetime_ms));
    }
    assert_eq!(response.auth_bytes, r#"{"status":"invalid_token"}"#);
    let failure = client.authenticate("\x01");
    assert!(failure.error_code == SASL_AUTHENTICATION_FAILED && client.is_closed());
    Err(failure.error_message.unwrap().to_string())
}

/// The state of an HTTPS server that publishes a key set, or responds with 503 if it has none.
#[derive(Default)]
struct Provider {
    key_id: Option<u8>,
    requests: usize,
    delay: std::time::Duration,
}

fn start_provider(keystore: &str, key_id: Option<u8>) -> (String, Arc<Mutex<Provider>>) {
    let (listener, (chain, key)) = (TcpListener::bind("127.0.0.1:0").unwrap(), parse_keystore(keystore));
    let url = format!("https://{}/keys", listener.local_addr().unwrap());
    let config = Arc::new(
        ServerConfig::builder_with_provider(crypto())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .unwrap(),
    );
    let provider = Arc::new(Mutex::new(Provider { key_id, ..Provider::default() }));
    let shared = provider.clone();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), socket);
            if BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                let mut provider = shared.lock();
                provider.requests += 1;
                std::thread::sleep(provider.delay);
                let (status, body) = provider.key_id.map_or((503, String::new()), |id| (200, key_set(id)));
                let _ = stream.write_all(
                    format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes(),
                );
            }
        }
    });
    (url, provider)
}

#[test]
fn a_token_must_pass_every_check() {
    let dir = Directory::new();
    dir.write("keys.json", key_set(1));
    let server = start(&dir, "file:keys.json", "");
    let valid = token(1, &Value::Null);
    let (mut client, lifetime_ms) = login(&server, &valid).unwrap();
    assert!(client.is_super_user() && (400_000..=600_000).contains(&lifetime_ms));
    assert!(
        !login(&server, &token(1, &json!({"sub": "bob", "aud": "events", "kid": null}))).unwrap().0.is_super_user()
    );
    for (key_id, changes, reason) in [
        (1, json!({"alg": "none"}), "not signed"),
        (1, json!({"alg": "HS256"}), "signature"),
        (1, json!({"alg": "ES256"}), "signature"),
        (2, json!({"kid": "1"}), "signature"),
        (2, json!({}), "unknown key"),
        (1, json!({"kid": "k".repeat(1001)}), "too long"),
        (1, json!({"crit": ["b64"]}), "extension"),
        (1, json!({"exp": now() - 31}), "expired"),
        (1, json!({"exp": null}), "`exp`"),
        (1, json!({"iat": null}), "`iat`"),
        (1, json!({"nbf": now() + 500}), "not valid yet"),
        (1, json!({"aud": "other"}), "audience"),
        (1, json!({"aud": null}), "audience"),
        (1, json!({"iss": "other"}), "issuer"),
        (1, json!({"sub": null}), "user name"),
    ] {
        let error = login(&server, &token(key_id, &changes)).err();
        assert!(error.as_ref().is_some_and(|error| error.contains(reason)), "{changes}: {error:?}");
    }
    for message in [format!("n,a=bob,\x01auth=Bearer {valid}\x01\x01"), valid] {
        assert_eq!(server.connect("kafka").login("OAUTHBEARER", message).error_code, SASL_AUTHENTICATION_FAILED);
    }
    server.await_log(&["login failed", "malformed"]);
    assert!(!server.process.printed().contains("eyJhbGci"), "a token is in the log");
}

/// OpenSSL signed the tokens in the file. They expire in the year 2200, and the private keys were discarded.
#[test]
fn rsa_and_ecdsa_signatures_are_verified() {
    let (dir, file) = (Directory::new(), include_str!("signed_tokens.json"));
    dir.write("keys.json", file);
    let server = start(&dir, &format!("file://{}/keys.json", dir.path().display()), "");
    let tokens = &serde_json::from_str::<Value>(file).unwrap()["tokens"];
    for algorithm in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384"] {
        let token = tokens[algorithm].as_str().unwrap();
        assert_eq!(login(&server, token).err(), None, "{algorithm}");
        assert!(login(&server, &token.replacen('.', ".ICAg", 1)).is_err(), "{algorithm} with spaces before the claims");
    }
}

#[test]
fn a_new_key_is_fetched_at_once_but_invented_key_ids_cause_few_requests() {
    let dir = Directory::new();
    let (url, provider) = start_provider(&dir.authority.issue("127.0.0.1"), Some(1));
    let server = start(&dir, &url, "");
    let accepts = |key_id| login(&server, &token(key_id, &Value::Null)).is_ok();
    assert!(accepts(1));
    *provider.lock() = Provider { key_id: Some(2), ..Provider::default() };
    assert!(accepts(2) && !accepts(1));
    provider.lock().key_id = None;
    assert!(!(3..60).any(accepts));
    assert!(provider.lock().requests <= 17);
    assert!(accepts(2), "the known keys stay valid while the provider fails");
}

#[test]
fn the_broker_starts_without_its_provider_and_refreshes_the_keys_later() {
    let dir = Directory::new();
    let (url, provider) = start_provider(&dir.authority.issue("127.0.0.1"), None);
    let server = start(&dir, &url, "sasl.oauthbearer.jwks.endpoint.refresh.ms=200");
    let token = token(1, &Value::Null);
    assert!(login(&server, &token).is_err_and(|cause| cause.contains("cannot load the keys of the identity provider")));
    server.await_log(&["cannot load the JWKS", "503"]);
    provider.lock().key_id = Some(1);
    eventually("the key is loaded", TIMEOUT, || login(&server, &token).ok());
    provider.lock().key_id = Some(2);
    eventually("the key is withdrawn", TIMEOUT, || login(&server, &token).err());
}

#[test]
fn slow_keys_are_loaded_through_the_proxy_of_the_environment() {
    let mut dir = Directory::new();
    let (url, provider) = start_provider(&dir.authority.issue("core.invalid"), Some(1));
    provider.lock().delay = std::time::Duration::from_secs(6);
    let proxy = crate::edge::middlebox::proxy(url.split('/').nth(2).unwrap().parse().unwrap());
    dir.variables = vec![("https_proxy", format!("http://user:p%40ss@{proxy}"))];
    let server = start(&dir, "https://core.invalid:7443/keys", "tidemark.login.timeout.ms=60000");
    assert_eq!(login(&server, &token(1, &Value::Null)).err(), None);
}

#[test]
fn keys_from_an_untrusted_server_are_not_used() {
    let dir = Directory::new();
    let server = start(&dir, &start_provider(&self_signed("127.0.0.1"), Some(1)).0, "");
    assert!(login(&server, &token(1, &Value::Null)).is_err());
    server.await_log(&["cannot load the JWKS", "certificate"]);
}
