//! What `tidemark cert init --bootstrap` takes over from a running broker, and what it says about the rest.

use harness::{Process, free_ports, wait::TIMEOUT};
use rustix::process::Signal;
use serde_json::{Value, json};
use tidemark_client::{
    Client, ClientConfig,
    admin::{ConfigChange, ConfigOp, ConfigResource},
};

use crate::security::fixture::{SecureBroker, Workspace};

/// Returns the words of the output that are paths in the workspace.
fn named_paths<'a>(workspace: &Workspace, output: &'a str) -> Vec<&'a str> {
    let root = workspace.path("").canonicalize().unwrap();
    output.split([' ', '\n', '=', '"']).filter(|word| word.starts_with(root.to_str().unwrap())).collect()
}

#[test]
fn a_secured_broker_keeps_its_host_names_and_only_written_files_are_named() {
    let workspace = Workspace::new();
    workspace.run("cert init old --node 127.0.0.1,localhost,alias.example").success();
    let broker = SecureBroker::start_in(
        workspace,
        "ssl.keystore.location=old/127.0.0.1/server.pem
         listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0
         listener.security.protocol.map=SASL_SSL:PLAINTEXT
         advertised.listeners=SASL_SSL://edge.example:19094",
    );
    let workspace = &broker.workspace;
    workspace.write("certs/admin/ca.pem", &workspace.read("old/ca.pem"));
    let init = |line: &str| {
        let cluster = format!("--bootstrap {} --client-config {}", broker.address("SSL"), workspace.client_config);
        workspace.run(&format!("cert init {line} {cluster}")).success()
    };
    let printed = init("new");
    assert!(printed.contains("get no server.properties") && !printed.contains("tidemark server"), "{printed}");
    assert!(
        !printed.contains("client.properties.example") && !workspace.path("new/client.properties.example").exists()
    );
    let paths = named_paths(workspace, &printed);
    assert!(paths.len() == 3 && paths.iter().all(|path| workspace.path(path).exists()), "{printed}");

    workspace.run("cert renew new").success();
    let shown: Value =
        serde_json::from_str(&workspace.run("cert show new/127.0.0.1/server.pem --json").success()).unwrap();
    assert_eq!(shown["hosts"], json!(["127.0.0.1", "edge.example", "localhost", "alias.example"]));
    let created: Value = serde_json::from_str(&init("fewer --node 127.0.0.1,localhost --json")).unwrap();
    let node = &created["nodes"][0];
    assert_eq!([&node["config"], &node["sasl_ssl"]], [&Value::Null; 2]);
    assert_eq!(node["ssl"], broker.address("SSL").to_string());
    assert!(workspace.transcript.lock().contains("also known as edge.example, alias.example"));
}

#[test]
fn the_new_file_has_every_setting_or_the_user_is_told() {
    let (mut workspace, port) = (Workspace::new(), free_ports(30)[0]);
    workspace.write("secrets.properties", "partitions=3");
    let kept = [
        "log.retention.ms=5000000",
        "listener.name.inside.max.connections=77",
        "num.partitions=3",
        "super.users=User:ops;User:CN=admin;User:ANONYMOUS",
    ];
    let settings = format!(
        "listeners=INSIDE://127.0.0.1:{port}
         listener.security.protocol.map=INSIDE:PLAINTEXT,SSL:PLAINTEXT
         tidemark.http.listener=none
         log.retention.ms=5000000
         listener.name.inside.max.connections=77
         super.users=User:ops
         inter.broker.listener.name=INSIDE
         config.providers=file
         config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
         num.partitions=${{file:secrets.properties:partitions}}
         ssl.keystore.key=hunter2
         listener.name.ssl.ssl.truststore.location=absent.jks
         sasl.enabled.mechanisms=GSSAPI
         delegation.token.secret.key=hunter2"
    );
    workspace.write("server.properties", &settings);
    let start = |workspace: &Workspace, file: &str| {
        let broker = Process::start(workspace.command(&format!("server --config {file}")));
        broker.await_line(TIMEOUT, |line| line.starts_with("listening").then_some(())).unwrap();
        broker
    };
    let mut broker = start(&workspace, "server.properties");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let admin = Client::connect(ClientConfig::new([format!("127.0.0.1:{port}")])).await.unwrap().admin();
        let change = ConfigChange { name: "log.retention.ms".to_owned(), op: ConfigOp::Set("9000000".to_owned()) };
        admin.alter_configs(&ConfigResource::Broker(Some(1)), &[change], false).await.unwrap();
    });
    let line = format!("cert init certs --bootstrap localhost:{port} --first-port {} --json", port + 1);
    let created: Value = serde_json::from_str(&workspace.run(&line).success()).unwrap();
    assert_eq!(created["nodes"][0]["hosts"], json!(["127.0.0.1", "localhost"]));
    let not_copied = created["nodes"][0]["not_copied"].as_array().unwrap();
    let not_copied: Vec<_> = not_copied.iter().map(|own| own["key"].as_str().unwrap()).collect();
    let expected = "config.providers delegation.token.secret.key inter.broker.listener.name \
                    listener.name.ssl.ssl.truststore.location sasl.enabled.mechanisms ssl.keystore.key";
    assert_eq!(not_copied.join(" "), expected);
    let (printed, file) = (workspace.transcript.lock().clone(), workspace.read("certs/127.0.0.1/server.properties"));
    assert!(not_copied.iter().all(|key| printed.contains(&format!("warning: broker 1: not copied: {key}: "))));
    assert!(kept.iter().all(|line| file.lines().any(|found| found == *line)) && !file.contains("hunter2"), "{file}");

    broker.signal(Signal::TERM);
    assert!(broker.wait(TIMEOUT).success());
    let _broker = start(&workspace, "certs/127.0.0.1/server.properties");
    workspace.run(&format!("produce orders plain --bootstrap 127.0.0.1:{port}")).success();
    workspace.client_config = "certs/admin/client.properties";
    assert_eq!(workspace.run("consume orders").success(), "plain\n");
}

#[test]
fn show_reads_every_format_and_names_defects() {
    let workspace = Workspace::new();
    std::os::unix::fs::symlink(
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/security/stores/files"),
        workspace.path("files"),
    )
    .unwrap();
    workspace.write("password", "store-secret\r\n");
    assert!(workspace.run("cert show files/root.der").success().contains("CN=root"));
    assert!(workspace.run("cert show files/openssl1.p12 --password-file password").success().contains("CN=middle"));
    workspace.run("cert show files/openssl1.p12").fails_with("set --password-file");
    assert!(workspace.run("cert show files/real.jks").success().contains("CN=root"));
    assert!(workspace.run("cert show files/sha1.pem --json").success().contains("SHA-1"));
    workspace.run("cert show files").success();
    let printed = workspace.transcript.lock();
    assert!(printed.contains("skipped files/keytool.jks") && printed.contains("X.509 version 1"), "{printed}");
}
