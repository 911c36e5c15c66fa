//! Security settings that must be refused with a remedy, and unusual ones that must work.

use std::{fs, os::unix::fs::PermissionsExt};

use kafka_protocol::messages::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource};

use super::{authority::split, client::Client, server::Directory};

/// The last line of each case has the error.
const REFUSED: &[(&str, &str)] = &[
    ("listeners=INSIDE://127.0.0.1:0", "INSIDE:PROTOCOL"),
    ("listeners=SSL://127.0.0.1:0,ssl://127.0.0.2:0", "twice"),
    ("listeners=SSL://127.0.0.1:9,PLAINTEXT://127.0.0.1:9", "same port"),
    ("listeners=RAFT://127.0.0.1:0", "not a valid listener name"),
    ("advertised.listeners=OTHER://localhost:9", "no listener OTHER"),
    ("inter.broker.listener.name=OTHER", "no listener OTHER"),
    ("ssl.keystore.location=absent.pem", "cannot be read"),
    ("ssl.keystore.location=store.jks", "keytool -importkeystore"),
    ("ssl.keystore.location=public.pem", "chmod 600 public.pem"),
    ("ssl.keystore.location=encrypted.pem", "openssl pkcs8"),
    ("ssl.keystore.location=ca.pem", "no complete private key"),
    ("ssl.keystore.type=PKCS11", "PEM, PKCS12 or JKS"),
    ("ssl.key.password=${env:hunter}", "placeholder"),
    ("listener.name.ssl.ssl.client.auth=yes", "none, requested or required"),
    ("ssl.enabled.protocols=TLSv1.1", "TLSv1.2"),
    ("ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_AES_128_GCM_SHA256"),
    ("ssl.principal.mapping.rules=RULE:(?=a)/b/", "look-around"),
    ("principal.builder.class=com.example.Builder", "no plugins"),
    ("sasl.enabled.mechanisms=GSSAPI", "Kerberos"),
    ("listener.name.sasl_ssl.sasl.enabled.mechanisms=,", "SCRAM-SHA-256"),
    ("sasl.jaas.config=a.ScramLoginModule required password=hunter2;", "listener.name.sasl_ssl.scram-sha-256.sasl"),
    ("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=a.Ldap required a=hunter2;", "ScramLoginModule"),
    ("sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=https://a:hunter2@/", "https: or file:"),
    ("tidemark.raft.tls=true", "off, accept or required"),
];

const INCOMPLETE: &[(&str, &str)] = &[
    ("ssl.keystore.location=", "ssl.keystore.location"),
    ("ssl.client.auth=required\nssl.truststore.location=", "ssl.truststore.location"),
    ("sasl.enabled.mechanisms=OAUTHBEARER", "jwks.endpoint.url"),
    ("sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:keys", "expected.audience"),
    ("tidemark.raft.tls=accept", "listener.name.raft.ssl.keystore.location"),
    ("listener.name.raft.ssl.keystore.location=server.pem", "listener.name.raft.ssl.truststore.location"),
];

#[test]
fn a_refusal_names_the_line_and_the_remedy_but_no_secret() {
    const LISTENERS: &str = "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0";
    let dir = Directory::new();
    dir.write("store.jks", [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]);
    dir.write("encrypted.pem", dir.authority.issue("localhost").replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"));
    dir.write("public.pem", dir.authority.issue("localhost"));
    fs::set_permissions(dir.path().join("public.pem"), fs::Permissions::from_mode(0o644)).unwrap();
    for (settings, remedy) in REFUSED {
        let output = dir.refusal(&[LISTENERS, settings]);
        let line = fs::read_to_string(dir.path().join("server.properties")).unwrap().lines().count();
        let place = format!("server.properties, line {line}: ");
        assert!(
            output.contains(&place) && output.contains(remedy) && !output.contains("hunter2"),
            "{settings}: {output}"
        );
    }
    for (settings, key) in INCOMPLETE {
        let output = dir.refusal(&[LISTENERS, settings]);
        assert!(output.contains(key) && output.contains("is not set"), "{settings}: {output}");
    }
}

/// The settings are only resolved, so no port is opened and nothing is fetched.
#[test]
fn secrets_never_cross_a_network_unencrypted() {
    let error = |lines: &[&str]| {
        let pairs = lines.iter().filter_map(|line| line.split_once('='));
        let settings = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        tidemark_server::config::Config::resolve(&settings).err().map(|error| error.to_string())
    };
    let (public, allowed) = ("listeners=SASL_PLAINTEXT://:9092", "tidemark.allow.plaintext=true");
    assert!(error(&[public]).unwrap().contains("--allow-plaintext"));
    assert_eq!(error(&[public, allowed]), None);
    let (passwords, tokens) = ("sasl.enabled.mechanisms=PLAIN", "sasl.enabled.mechanisms=OAUTHBEARER");
    for mechanism in [passwords, tokens] {
        assert!(error(&[public, allowed, mechanism]).unwrap().contains("use SASL_SSL"));
    }
    let url = "sasl.oauthbearer.jwks.endpoint.url=http://provider.invalid/keys";
    assert!(error(&["listeners=SASL_PLAINTEXT://127.0.0.1:0", tokens, url]).unwrap().contains("only on loopback"));
}

#[test]
fn a_plaintext_broker_ignores_leftover_security_settings() {
    let dir = Directory::new();
    let server = dir.start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "tidemark.http.listener=127.0.0.1:0",
        "listener.security.protocol.map=CONTROLLER:SSL",
        "inter.broker.listener.name=INTERNAL",
        "ssl.keystore.location=absent.jks",
        "ssl.keystore.password=hunter2",
        "sasl.enabled.mechanisms=GSSAPI",
        "sasl.jaas.config=anything",
        "principal.builder.class=com.example.Builder",
        "listener.name.typo.ssl.client.auth=required",
    ]);
    assert!(server.connect("kafka").metadata().is_some());
    assert_eq!(harness::http::Http::connect(server.address("http")).get("/metrics").status, 200);
    server.await_log(&["listener.name.typo.ssl.client.auth"]);
}

#[test]
fn pem_works_as_a_value_and_with_windows_line_endings_and_is_never_described() {
    let dir = Directory::new();
    dir.write("ca.pem", format!("\u{feff}{}", dir.authority.pem.replace('\n', "\r\n")));
    let keystore = dir.authority.issue("localhost");
    let ((key, chain), continued) = (split(&keystore), |pem: &str| pem.trim().replace('\n', " \\\n  "));
    let server = dir.start(&[
        "listeners=SSL://127.0.0.1:0",
        "ssl.client.auth=required",
        "ssl.cipher.suites=TLS_AES_128_GCM_SHA256",
        &format!("ssl.keystore.key={}", continued(key)),
        &format!("listener.name.ssl.ssl.keystore.key={}", continued(key)),
        &format!("listener.name.ssl.ssl.keystore.certificate.chain={}", continued(chain)),
    ]);
    let mut client = Client::tls(server.address("SSL"), &dir.authority, Some(&dir.authority.issue("alice")));
    let broker = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![broker]).with_include_synonyms(true);
    let visible = format!("{:?}{}", client.call(&request, 4).unwrap(), server.process.printed());
    assert!(visible.contains("ssl.keystore.key") && !visible.contains(key.lines().nth(2).unwrap()));
}
