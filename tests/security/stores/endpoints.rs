//! The same stores on the other ports and connections: HTTPS, the bridge, between brokers, and identity providers.

use std::process::Command;

use harness::{Process, eventually, wait::TIMEOUT};
use rcgen::{BasicConstraints, ExtendedKeyUsagePurpose, IsCa};
use tidemark_client::{Client, ClientConfig};

use super::setup::{client_config, directory};
use crate::security::listeners::{
    authority::{self_signed_with, split},
    server::{BINARY, Directory},
};

const PKCS12: &str = "ssl.keystore.location=keytool.jks\nssl.keystore.password=store-secret";

/// Asks an HTTPS port for a token, and returns the error. Tidemark's own HTTP port responds with 404.
async fn ask_for_token(dir: &Directory, broker: &str, https: &str, settings: &[(&str, &str)]) -> String {
    let url = format!("https://{https}/token");
    let common = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &url),
        ("sasl.oauthbearer.client.id", "shop"),
        ("sasl.oauthbearer.client.secret", "secret"),
    ];
    let pairs = common.iter().chain(settings);
    let pairs = pairs.map(|(key, value)| (key, value.replace("DIR", dir.path().to_str().unwrap())));
    let error = Client::connect(ClientConfig::new([broker]).with_properties(pairs).unwrap()).await.unwrap_err();
    assert!(!error.retryable(), "{error}");
    error.to_string()
}

#[tokio::test]
async fn https_and_identity_providers_use_the_same_stores() {
    let provider_dir = directory();
    let provider = provider_dir.start(&["tidemark.http.listener=https://127.0.0.1:0", PKCS12]);
    let https = provider.address("http").to_string();
    let jaas = |options: &str| {
        format!("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required {options};")
    };
    let good = jaas(r#"ssl.truststore.location="DIR/keytool-trust.jks" ssl.truststore.password="store-secret""#);
    let wrong = jaas(r#"ssl.truststore.location="DIR/ca.pem""#);
    for (options, outcome) in [(&good, "404"), (&wrong, "add that CA to the option ssl.truststore.location of")] {
        let dir = directory();
        let server = dir.start(&[
            "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=OAUTHBEARER",
            &format!(
                "sasl.oauthbearer.jwks.endpoint.url=https://{https}/keys\nsasl.oauthbearer.expected.audience=kafka"
            ),
            &format!("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={}", options.replace("DIR/", "")),
        ]);
        server.await_log(&["/keys", outcome]);
        let broker = server.address("kafka").to_string();
        let error = ask_for_token(&dir, &broker, &https, &[("sasl.jaas.config", options)]).await;
        assert!(error.contains(outcome), "{error}");
        let error = ask_for_token(&dir, &broker, &https, &[("https.ca.location", "DIR/root.der")]).await;
        assert!(error.contains("404"), "{error}");
    }
}

#[tokio::test]
async fn the_bridge_serves_with_an_encrypted_key_and_connects_with_pkcs12() {
    let dir = directory();
    let server = dir.start(&[super::setup::SSL, PKCS12, "ssl.client.auth=required\nssl.truststore.location=root.crt"]);
    let trust = "ssl.truststore.location=keytool-trust.jks\nssl.truststore.password=store-secret";
    dir.write("client.properties", format!("security.protocol=SSL\n{PKCS12}\n{trust}"));
    let settings = "ssl.certificate.location=reversed.crt\nssl.key.location=aes.key\nssl.key.password=key-secret";
    dir.write("bridge.properties", format!("{settings}\ntidemark.http.login.required=false"));
    let mut command = Command::new(BINARY);
    command.current_dir(dir.path()).args(["bridge", "--bootstrap", &server.address("SSL").to_string()]);
    command.args("--client-config client.properties --config bridge.properties --http 127.0.0.1:0".split(' '));
    let bridge = Process::start(command);
    let address = |line: &str| Some(line.strip_prefix("listening http=")?.strip_suffix(" tls=true")?.to_owned());
    let address = bridge.await_line(TIMEOUT, address).unwrap();
    let config = client_config(&dir, trust).unwrap();
    assert!(config.security().server_certificate(&config.connector, &address).await.unwrap().is_some());
    assert!(!bridge.printed().contains("ignores"), "{}", bridge.printed());
}

#[test]
fn brokers_with_self_signed_certificates_form_a_cluster_once_they_are_usable() {
    let keystore = |id: usize, usages: &[ExtendedKeyUsagePurpose]| {
        self_signed_with(&format!("node-{id}.{}.tidemark.internal", "7".repeat(32)), |params| {
            (params.is_ca, params.extended_key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), usages.to_vec());
        })
    };
    let keystores = [keystore(1, &[]), keystore(2, &[ExtendedKeyUsagePurpose::ServerAuth]), keystore(2, &[])];
    let ports = [(); 2].map(|()| harness::free_address());
    let dirs = [(); 2].map(|()| Directory::new());
    let servers = [0, 1].map(|index| {
        dirs[index].write("peer.key", split(&keystores[index]).0);
        dirs[index].write("peer.crt", split(&keystores[index]).1);
        dirs[index].write("peers.crt", keystores.iter().map(|own| split(own).1).collect::<String>());
        dirs[index].start(&[
            &format!("node.id={}\ncontroller.quorum.voters=1@{}", index + 1, ports[0]),
            &format!("tidemark.raft.listener={}", ports[index]),
            "listener.name.raft.ssl.certificate.location=peer.crt\nlistener.name.raft.ssl.key.location=peer.key",
            "listener.name.raft.ssl.ca.location=peers.crt",
        ])
    });
    servers[0].await_log(&["login failed", "lacks clientAuth"]);
    servers[1].await_log(&["check the keystore", "lacks clientAuth"]);
    dirs[1].write("peer.key", split(&keystores[2]).0);
    dirs[1].write("peer.crt", split(&keystores[2]).1);
    let joined = || (servers[0].connect("kafka").metadata()?.brokers.len() == 2).then_some(());
    eventually("the second broker has joined", TIMEOUT, joined);
}
