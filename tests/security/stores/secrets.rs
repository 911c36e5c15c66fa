//! A key or a password that stands where a path belongs appears in no error, log line or description.

use std::process::Command;

use tidemark_client::{Client, ClientConfig, admin::ConfigResource};

use super::setup::SSL;
use crate::{
    program::{CommandOutput, command},
    security::listeners::{
        authority::{self_signed, split},
        server::{BINARY, Directory},
    },
};

/// Returns a private key, and the values that a properties file may have for a secret.
fn secrets() -> (String, [String; 4]) {
    let key = split(&self_signed("localhost")).0.to_owned();
    let body = key.lines().filter(|line| !line.starts_with('-')).collect();
    (key.clone(), [key.trim().replace('\n', " \\\n"), key, body, "hunter2".to_owned()])
}

#[track_caller]
fn assert_hidden(output: &str, key: &str) {
    let mut secrets = key.lines().filter(|line| !line.starts_with('-')).map(|line| line.trim_end_matches('='));
    assert!(
        !output.is_empty() && !output.contains("hunter2") && !secrets.any(|line| output.contains(line)),
        "{output}"
    );
}

fn run(dir: &Directory, arguments: &[&str]) -> String {
    CommandOutput::of(command(arguments).current_dir(dir.path()).output().unwrap()).failed()
}

#[test]
fn a_refused_file_of_settings_shows_no_secret() {
    let (dir, (key, values)) = (Directory::new(), secrets());
    for value in &values {
        for name in ["ssl.keystore.location", "ssl.truststore.location"] {
            let line = format!("{name}={value}\nssl.client.auth=required");
            let output = dir.refusal(&[SSL, &line]);
            assert!(output.contains(name), "{output}");
            assert_hidden(&output, &key);
            assert_hidden(&run(&dir, &["bridge", "--config", "server.properties"]), &key);
        }
        assert_hidden(
            &dir.refusal(&["tidemark.mirror.to=127.0.0.1:1", &format!("tidemark.mirror.to.config={value}")]),
            &key,
        );
        for name in ["ssl.keystore.location", "ssl.ca.location", "ssl.certificate.location=ca.pem\nssl.key.location"] {
            let client = format!("security.protocol=SSL\n{name}={value}");
            dir.write("client.properties", &client);
            assert_hidden(&run(&dir, &["topic", "list", "--client-config", "client.properties"]), &key);
            let clusters = "clusters=A,B\nA->B.enabled=true\nbootstrap.servers=127.0.0.1:1";
            dir.write("mm2.properties", format!("{clusters}\n{client}"));
            for command in ["check", "run"] {
                assert_hidden(&run(&dir, &["mirror", command, "mm2.properties"]), &key);
            }
        }
    }
    assert_hidden(&dir.refusal(&[SSL, &format!("ssl.keystore.type={}", values[0])]), &key);
    assert!(dir.refusal(&[SSL, &format!("ssl.keystore.location={}", values[0])]).contains("ssl.keystore.key"));
    assert!(dir.refusal(&[SSL, "ssl.keystore.location=absent.pem"]).contains("absent.pem"));
}

#[test]
fn a_refused_argument_shows_no_secret() {
    let (dir, (key, _)) = (Directory::new(), secrets());
    for value in [key.as_str(), "sasl.password=hunter2"] {
        for command in ["topic list --client-config", "server --config", "mirror check", "cert show"] {
            assert_hidden(&run(&dir, &[command.split(' ').collect(), vec![value]].concat()), &key);
        }
        assert_hidden(&run(&dir, &["topic", "list", &format!("--client-config={value}")]), &key);
        let help = Command::new(BINARY).env("TIDEMARK_CLIENT_CONFIG", value).args(["produce", "--help"]).output();
        assert_hidden(&String::from_utf8(help.unwrap().stdout).unwrap(), &key);
    }
}

#[tokio::test]
async fn an_unused_setting_shows_no_secret() {
    let (dir, (key, [continued, pasted, body, password])) = (Directory::new(), secrets());
    let server = dir.start(&[
        &format!("ssl.keystore.location={continued}\nssl.certificate.location={pasted}"),
        &format!("ssl.key.location={body}\nlistener.name.plaintext.ssl.truststore.location={password}"),
    ]);
    let admin = Client::connect(ClientConfig::new([server.address("kafka").to_string()])).await.unwrap().admin();
    let described = admin.describe_configs(&[ConfigResource::Broker(Some(1))]).await.unwrap();
    let described = format!("{described:?} {:?}", admin.describe_static_configs(1).await.unwrap());
    assert!(described.contains("ssl.key.location") && described.contains("ca.pem"), "{described}");
    assert_hidden(&(described + &server.process.printed()), &key);
}
