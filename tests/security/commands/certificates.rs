//! The files that `tidemark cert` writes.

use std::os::unix::fs::MetadataExt;

use serde_json::{Value, json};

use crate::security::fixture::{SecureBroker, Workspace};

#[test]
fn certificates_are_private_and_can_be_added_and_renewed() {
    let workspace = Workspace::new();
    workspace
        .run("cert init certs --node A.example,192.0.2.1 --node b.example --install-dir /etc/tidemark --json")
        .success();
    workspace.run("cert node certs b.example --json").success();
    let settings = workspace.read("certs/b.example-3/server.properties");
    for line in [
        "node.id=3",
        "controller.quorum.voters=1@a.example:9093",
        "tidemark.raft.advertised=b.example:9097",
        "advertised.listeners=SSL://b.example:9098,SASL_SSL://b.example:9099",
        "ssl.keystore.location=/etc/tidemark/server.pem",
    ] {
        assert!(settings.lines().any(|found| found == line), "{line} is not in:\n{settings}");
    }

    let show = |file| -> Value {
        serde_json::from_str(&workspace.run(&format!("cert show certs/{file} --json")).success()).unwrap()
    };
    workspace.write("certs/a.example/server.properties", "edited");
    workspace.run("cert renew certs a.example --days 10 --json").success();
    let (server, peer) = (show("a.example/server.pem"), show("a.example/peer.pem"));
    assert_eq!(server["hosts"], json!(["a.example", "192.0.2.1"]));
    assert_eq!([&server["days_left"], &peer["days_left"], &show("admin/client.pem")["days_left"]], [9, 9, 729]);
    assert_ne!(server["issuer"], peer["issuer"]);
    assert_eq!(workspace.read("certs/a.example/server.properties"), "edited");

    for folder in ["ca", "admin", "a.example"] {
        for entry in workspace.path("certs").join(folder).read_dir().unwrap().map(Result::unwrap) {
            assert_eq!(entry.metadata().unwrap().mode() & 0o777, 0o600, "{entry:?}");
        }
    }
}

#[test]
fn a_mistake_never_replaces_a_key() {
    let workspace = Workspace::new();
    workspace.run("cert init certs --node ca --node admin").success();
    let keys = || ["ca/ca-key", "admin/client", "ca-1/server"].map(|name| workspace.read(&format!("certs/{name}.pem")));
    let before = keys();
    for (line, message) in [
        ("init certs --node a.example", "is not empty"),
        ("init other --node a.example:9092", "leave out any port"),
        ("init other --node ../a", "not a host name"),
        ("init other --node a.example --first-port 65534", "too few ports"),
        ("node certs c.example --id 1", "already has the folder"),
        ("client certs admin", "already used"),
        ("client certs ../admin", "letters, digits"),
        ("client other alice", "cert init"),
        ("renew certs admin nobody", "choose from"),
        ("show certs/admin/client.properties", "no certificate"),
    ] {
        workspace.run(&format!("cert {line}")).fails_with(message);
    }
    assert!(keys() == before && !workspace.path("other").exists());
}

#[test]
fn a_secured_broker_gets_new_certificates_but_keeps_its_settings() {
    let broker = SecureBroker::start("");
    let (workspace, address) = (&broker.workspace, broker.address("SSL"));
    broker
        .run(&format!("cert init new --bootstrap {address} --client-config {} --json", workspace.client_config))
        .success();
    assert!(workspace.path("new/127.0.0.1/peer.pem").exists());
    assert!(!workspace.path("new/127.0.0.1/server.properties").exists());
    assert!(workspace.read("new/admin/client.properties").contains(&address.to_string()));
}

#[test]
fn a_port_that_asks_for_no_certificate_knows_when_its_ca_ends() {
    let broker = SecureBroker::start("tidemark.http.listener=http://127.0.0.1:0");
    let key = rcgen::KeyPair::from_pem(&broker.workspace.read("certs/ca/ca-key.pem")).unwrap();
    let subject = broker.run("cert show certs/ca.pem --json").json()["subject"].as_str().unwrap().to_owned();
    let mut ending = rcgen::CertificateParams::default();
    ending.distinguished_name.push(rcgen::DnType::CommonName, subject.strip_prefix("CN=").unwrap());
    ending.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let left = std::time::Duration::from_secs(5 * 86_400 + 3600);
    ending.not_after = rcgen::date_time_ymd(1970, 1, 1) + std::time::UNIX_EPOCH.elapsed().unwrap() + left;
    broker.workspace.write("certs/127.0.0.1/ca.pem", &ending.self_signed(&key).unwrap().pem());
    harness::until("the metric has the CA's days", || {
        let page = harness::http::Http::connect(broker.https()).get("/metrics").body;
        String::from_utf8_lossy(&page).contains("expiry_days{listener=\"SASL_SSL\"} 5\n")
    });
    assert_eq!(broker.run("cluster status --check").code, Some(1));
}

#[test]
fn the_ca_changes_while_clients_of_each_step_and_of_the_one_before_can_connect() {
    let broker = SecureBroker::start("");
    let workspace = &broker.workspace;
    let keep_client = |name: &str| {
        let mut settings = workspace.read("certs/admin/client.properties");
        for (place, key) in ["ssl.truststore.location", "ssl.keystore.location"].into_iter().enumerate() {
            let path = settings.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap().to_owned();
            workspace.write(&format!("{name}{place}.pem"), &workspace.read(&path));
            settings = settings.replace(&path, &format!("{name}{place}.pem"));
        }
        workspace.write(&format!("{name}.properties"), &settings);
    };
    let works = |name: &str| broker.run(&format!("topic list --client-config {name}.properties")).code == Some(0);
    keep_client("old");
    broker.run("cert rotate certs switch").failed();
    for (before, step) in [("old", "trust"), ("trust", "switch"), ("switch", "finish")] {
        let reloads = || broker.process.printed().matches("certificates reloaded").count();
        let known = reloads();
        broker.run(&format!("cert rotate certs {step} --json")).success();
        harness::until("the broker has the files", || reloads() > known);
        keep_client(step);
        assert!(works(before) && works(step), "{step}");
    }
    harness::until("the old CA is no longer trusted", || !works("trust"));
}
