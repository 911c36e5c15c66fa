//! The client library against a secured broker: each kind of login, wrong settings, and secrets in any output.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::mpsc,
    time::{Duration, Instant, UNIX_EPOCH},
};

use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use futures_util::future::join_all;
use harness::{http::Http, wait::TIMEOUT};
use kafka_protocol::messages::MetadataRequest;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;
use tidemark_client::{
    Client, ClientConfig, Login, Producer, ProducerConfig, ProducerRecord, Traffic, admin::ConfigResource,
    connection::Connection, wire::scram::Mechanism,
};

use super::fixture::{SecureBroker, Workspace};

const PASSWORD: &str = "correct-horse-battery";
const ADMIN: &str = "certs/admin/client.properties";
const ALICE: &str = "alice.properties";

/// Starts a broker where alice has a password and a token. The token is in the file `token`.
fn start(settings: &str) -> SecureBroker {
    let (workspace, key) = (Workspace::new(), Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap());
    let (base64, now) = (BASE64_URL_SAFE_NO_PAD, UNIX_EPOCH.elapsed().unwrap().as_secs());
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": base64.encode(key.public_key())}]});
    let parts =
        [json!({"alg": "EdDSA", "kid": "1"}), json!({"sub": "alice", "aud": "kafka", "iat": now, "exp": now + 3600})];
    let signed = parts.map(|part| base64.encode(part.to_string())).join(".");
    workspace.write("keys.json", &keys.to_string());
    workspace.write("token", &format!("{signed}.{}", base64.encode(key.sign(signed.as_bytes()))));
    let settings = format!(
        "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN,OAUTHBEARER
         sasl.oauthbearer.jwks.endpoint.url=file:{}
         sasl.oauthbearer.expected.audience=kafka
         {settings}",
        workspace.path("keys.json").display()
    );
    let broker = SecureBroker::start_in(workspace, &settings);
    broker.add_user("alice", PASSWORD);
    broker.run("acl allow alice produce,consume orders").success();
    broker
}

/// Writes `edited.properties`: a client file with further lines, which take precedence.
fn edit(broker: &SecureBroker, file: &str, lines: &str) -> ClientConfig {
    broker.workspace.write("edited.properties", &(broker.workspace.read(file) + lines));
    broker.workspace.load("edited.properties")
}

fn logins(password: &str, token: &str) -> [Login; 4] {
    let [sha256, sha512] = Mechanism::ALL.map(|mechanism| Login::scram(mechanism, "alice", password));
    [sha256, sha512, Login::plain("alice", password), Login::token(token)]
}

#[tokio::test]
async fn one_connection_outlives_its_session_with_every_mechanism() {
    let broker = start("listener.name.sasl_ssl.connections.max.reauth.ms=4000");
    join_all(logins(PASSWORD, &broker.workspace.read("token")).map(async |login| {
        let config = broker.config(login);
        let connection = Connection::connect(&config.bootstrap[0], &config).await.unwrap();
        tokio::time::sleep(Duration::from_millis(4100)).await;
        for response in join_all((0..10).map(|_| connection.call(|_| MetadataRequest::default()))).await {
            assert_eq!(response.unwrap().brokers.len(), 1);
        }
    }))
    .await;
}

#[tokio::test]
async fn a_producer_fails_with_the_login_error_once_its_user_is_removed() {
    let broker = start("listener.name.sasl_ssl.connections.max.reauth.ms=2000");
    let producer =
        Producer::new(Client::connect(broker.workspace.load(ALICE)).await.unwrap(), ProducerConfig::default());
    producer.send(ProducerRecord::new("orders")).await.unwrap();
    broker.run("user remove alice").success();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let error = producer.send(ProducerRecord::new("orders")).await.unwrap_err();
    assert_eq!(error.kafka_error().map(|error| error.name), Some("SASL_AUTHENTICATION_FAILED"), "{error}");
}

#[tokio::test]
async fn wrong_settings_are_explained_and_not_retried() {
    let broker = start("listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512");
    broker.run("cert init other --node 127.0.0.1").success();
    let listener = |name| format!("bootstrap.servers={}", broker.address(name));
    let other_ca = format!("ssl.truststore.location={}", broker.workspace.path("other/ca.pem").display());
    let keystore = |name| format!("ssl.keystore.location={}", broker.workspace.path(name).display());
    let other_name = listener("SSL").replace("127.0.0.1", "localhost");
    let any_name = "\nssl.endpoint.identification.algorithm=";
    for (file, lines, advice) in [
        (ADMIN, "security.protocol=PLAINTEXT".to_owned(), "requires TLS"),
        (ADMIN, listener("PLAINTEXT"), "does not use TLS"),
        (ADMIN, listener("SASL_SSL"), "requires a login"),
        (ADMIN, other_ca.clone(), "not signed by a trusted CA"),
        (ADMIN, other_ca + any_name, "not signed by a trusted CA"),
        (ADMIN, other_name.clone(), "host name"),
        (ADMIN, keystore("other/admin/client.pem"), "rejected the client certificate"),
        (ADMIN, keystore("certs/127.0.0.1/server.pem"), "rejected the client certificate"),
        (ALICE, listener("SSL"), "requires a client certificate"),
        (ALICE, listener("PLAINTEXT") + "\nsecurity.protocol=SASL_PLAINTEXT", "does not use SASL"),
        (ALICE, "sasl.mechanism=PLAIN".to_owned(), "offers: SCRAM-SHA-512"),
    ] {
        let error = Client::connect(edit(&broker, file, &lines)).await.expect_err(&lines);
        assert!(!error.retryable() && error.to_string().contains(advice), "{lines}: {error}");
    }
    Client::connect(edit(&broker, ADMIN, &(other_name + any_name))).await.unwrap();
}

#[tokio::test]
async fn certificates_work_as_values_and_renewed_files_are_reloaded() {
    let broker = SecureBroker::start("");
    let keystore = broker.workspace.read("certs/admin/client.pem");
    let inline = keystore.trim().replace('\n', " \\\n");
    let lines = format!(
        "ssl.keystore.location=\nssl.keystore.key={inline}\nssl.keystore.certificate.chain={inline}\nssl.enabled.protocols=TLSv1.2"
    );
    let is_admin = async |config| Client::connect(config).await.unwrap().admin().describe_quotas().await.is_ok();
    assert!(is_admin(edit(&broker, ADMIN, &lines)).await);

    broker.add_certificate("shop");
    let config = broker.workspace.load("certs/shop/client.properties");
    broker.workspace.write("certs/shop/client.pem", &keystore[..100]);
    assert!(!is_admin(config.clone()).await);
    broker.workspace.write("certs/shop/client.pem", &keystore);
    assert!(is_admin(config).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_comes_from_the_provider_once_for_all_connections() {
    let (broker, provider) = (start(""), TcpListener::bind("127.0.0.1:0").unwrap());
    let settings = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://{}/token\n\
         sasl.jaas.config=OAuthBearerLoginModule required clientId=shop clientSecret='SECRET +' scope='a b';\n\
         sasl.oauthbearer.header.urlencode=true",
        provider.local_addr().unwrap()
    );
    let body = json!({"access_token": broker.workspace.read("token"), "expires_in": 3600}).to_string();
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for mut socket in provider.incoming().flatten() {
            let mut lines = BufReader::new(socket.try_clone().unwrap()).lines().map_while(Result::ok);
            let head: String = lines.by_ref().take_while(|line| !line.is_empty()).collect();
            let status = if head.contains(&BASE64_STANDARD.encode("shop:SECRET+%2B")) { 200 } else { 401 };
            write!(socket, "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
            let _ = sender.send((status, lines.collect::<String>()));
        }
    });
    let client = Client::connect(edit(&broker, ALICE, &settings)).await.unwrap();
    Producer::new(client, ProducerConfig::default()).send(ProducerRecord::new("orders")).await.unwrap();
    let error = Client::connect(edit(&broker, ALICE, &settings.replace("SECRET", "wrong"))).await.unwrap_err();
    assert!(!error.retryable() && error.to_string().contains("401 Unauthorized"), "{error}");
    for status in [200, 401] {
        assert_eq!(
            requests.recv_timeout(TIMEOUT).unwrap(),
            (status, "grant_type=client_credentials&scope=a%20b".to_owned())
        );
    }
}

#[tokio::test]
async fn a_client_knows_which_traffic_is_throttled_and_for_how_long() {
    let broker = start("");
    broker.run("quota set alice --produce 1kB/s").success();
    let client = Client::connect(broker.workspace.load(ALICE)).await.unwrap();
    let (producer, started) = (Producer::new(client.clone(), ProducerConfig::default()), Instant::now());
    producer.send(ProducerRecord::new("orders").value(vec![0; 100_000])).await.unwrap();
    assert!(client.throttled_for(Traffic::Produce).unwrap() + started.elapsed() > Duration::from_secs(10));
    assert_eq!(client.throttled_for(Traffic::Fetch), None);
}

#[tokio::test]
async fn no_secret_appears_in_logs_metrics_settings_or_errors() {
    let broker = start(
        "listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=static-password;
         tidemark.http.listener=http://127.0.0.1:0
         super.users=User:CN=admin;User:ANONYMOUS",
    );
    let (workspace, token) = (&broker.workspace, broker.workspace.read("token"));
    let mut output = String::new();
    for login in logins(PASSWORD, &token).into_iter().chain([Login::plain("bob", "static-password")]) {
        output += &format!("{:?}", Client::connect(broker.config(login)).await.unwrap());
    }
    for login in logins("wrong-password", &format!("{token}AAAA")) {
        let error = Client::connect(broker.config(login)).await.unwrap_err();
        assert!(error.is_login_failure() && !error.retryable(), "{error}");
        output += &format!("{error} {error:?}");
    }
    edit(&broker, ALICE, "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:token");
    broker.run("produce orders one --client-config edited.properties").success();
    workspace.write("broken.properties", &workspace.read(ALICE).replace("password=", "password "));
    broker.run("topic list --client-config broken.properties").fails_with("sasl.jaas.config");

    let admin = Client::connect(workspace.load(ADMIN)).await.unwrap().admin();
    output += &format!("{admin:?} {:?}", admin.describe_configs(&[ConfigResource::Broker(Some(1))]).await.unwrap());
    output += &String::from_utf8(Http::connect(broker.https()).get("/metrics").body).unwrap();
    output += &std::fs::read_to_string(format!("/proc/{}/cmdline", broker.process.id())).unwrap();
    output += &(broker.process.printed() + &workspace.transcript.lock());
    for expected in ["audit", "# TYPE tidemark_", "sasl.jaas.config"] {
        assert!(output.contains(expected), "the searched text lacks {expected}");
    }
    let keys =
        ["ca/ca-key", "admin/client", "127.0.0.1/server"].map(|name| workspace.read(&format!("certs/{name}.pem")));
    let key_lines = keys.iter().map(|pem| pem.lines().nth(2).unwrap());
    for secret in key_lines.chain([PASSWORD, "wrong-password", "static-password", token.rsplit('.').next().unwrap()]) {
        assert_eq!(output.lines().find(|line| line.contains(secret)), None);
    }
}
