//! A new machine becomes the former site.

use std::path::Path;

use harness::{Broker, mqtt::Connect, until};

use super::{managed::apply, sites::*};
use crate::{
    mqtt::setup::{client, retain},
    program::cli,
    security::http::client::Https,
};

const MQTT: &str = "--mqtt 127.0.0.1:0";
const ALARMS: &str = r#"select = {}
topics.sensors = { mirror = false }
routes.alarm = { from = "sensors", to = "alarms", where = "value > 90" }
mqtt.rules = ["raw/# sensors"]
"#;

#[test]
fn a_new_machine_keeps_what_the_documents_keep_without_a_flag_and_without_a_link() {
    let mut core = core("").start();
    let former = join(&core, "a", &format!("{MQTT} --managed"));
    apply(&core, ALARMS, "--yes").success();
    drop(former);
    let invited = cli(&core, "edge invite a --replace");
    assert!(invited.err.contains("--join TOKEN --managed"), "{}", invited.err);
    core.terminate();

    let edge = site(&format!("{MQTT} --join {}", invited.out.trim())).start();
    ["20", "95"].iter().for_each(|value| client(&edge).publish("raw/oven", value));
    await_values(&edge, "alarms", "95");
    let core = core.restart();
    await_values(&core, "a.alarms", "95");
    assert_eq!(["a.sensors", "a.mqtt"].map(|topic| cli(&core, &format!("consume {topic}")).out), ["", ""]);
    assert_eq!(status(&core, "a")["settings"]["is_managed"], true);

    drop(edge);
    let _own = site(&format!("--join {} --set tidemark.join.managed=false", invite(&core, "a --replace"))).start();
    until("the site has declined", || status(&core, "a")["settings"]["state"] == "unmanaged");
}

#[test]
fn an_unmanaged_machine_that_is_admitted_by_its_key_does_not_replace_a_managed_one() {
    let core = core("").start();
    let unmanaged = join(&core, "a", "");
    let fingerprint = status(&core, "a")["fingerprint"].as_str().unwrap().to_owned();
    let managed = site(&format!("--managed --join {}", invite(&core, "a --replace"))).start();
    until("the managed machine has joined", || status(&core, "a")["settings"]["is_managed"] == true);
    drop(managed);
    produce(&unmanaged, "private", "1");
    await_output(&core, "edge list --refused", &fingerprint);
    cli(&core, &format!("edge admit a {fingerprint} --replace")).success();
    await_output(&unmanaged, "edge status", "so it needs --managed");
    cli(&core, "consume a.private").error();
}

#[test]
fn users_acls_and_bridges_come_from_a_document_that_shows_no_secret() {
    const SECRET: &str = "a-password-of-the-ovens";
    let (core, home) = (core("").start(), tempfile::tempdir().unwrap());
    std::fs::write(home.path().join("secret"), format!("\u{feff}{SECRET}\r\n")).unwrap();
    let cloud = site(&format!("{MQTT} --set tidemark.mqtt.login.required=true")).start();
    cli(&cloud, &format!("user create site --password-file {}/secret", home.path().display())).success();
    let document = format!(
        "select = {{}}\n[users.oven]\npassword-file = \"{0}/secret\"\nallow = [{{ operations = \"write\", mqtt = \"oven/#\" }}]\n\
         [bridges.cloud]\naddress = \"{1}\"\nout = \"oven/#\"\nuser = \"site\"\npassword-file = \"{0}/secret\"\n",
        home.path().display(),
        cloud.port("mqtt")
    );
    let start = |arguments| {
        site(&format!("{MQTT} --managed --join {}", invite(&core, arguments)))
            .set("tidemark.mqtt.login.required", "true")
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("super.users", "User:ANONYMOUS")
            .start()
    };
    let former = start("a");
    await_state(&core, "a", "online");
    let mut shown = apply(&core, &document, "--yes").success();
    assert!(apply(&core, &document, "--yes").success().contains("stays as it is"));
    drop(former);

    let edge = start("a --replace");
    await_output(&edge, "mqtt bridge list", "connected");
    until("the settings are applied", || status(&core, "a")["settings"]["state"] == "applied");
    let mut oven = Connect::user("oven", SECRET).to(edge.port("mqtt"));
    oven.publish("oven/1", "21");
    assert_eq!(oven.try_publish(&harness::mqtt::Message::new(harness::mqtt::QOS1, "other", "x")), Some(0x87));
    await_values(&cloud, "mqtt", "21");
    shown += &cli(&core, "edge settings history bakeries --json").success();
    shown += &(cli(&core, "consume __tidemark_edges").success() + &cli(&edge, "consume __tidemark_link").success());
    assert!(!(shown + &core.printed() + &edge.printed()).contains(SECRET));

    std::fs::write(home.path().join("typo"), "a-password-with-a-typo").unwrap();
    apply(&core, &document.replacen("/secret", "/typo", 1), "--yes").success();
    assert_eq!(oven.end(), Some(0x87));
    cli(&core, "edge settings delete bakeries --yes").success();
    assert_eq!(
        ["user", "acl", "mqtt bridge"].map(|kind| cli(&edge, &format!("{kind} list --json")).success()),
        ["", "", ""]
    );
}

#[test]
fn the_retained_messages_return_and_are_not_published_again() {
    let mut core = core(&format!("{MQTT} --mqtt-sites")).start();
    let former = join(&core, "a", MQTT);
    [("config/mode", "eco"), ("state", "old"), ("gone", "x")]
        .iter()
        .for_each(|(name, value)| retain(&mut client(&former), name, value));
    await_values(&core, "mqtt", "eco old x");
    drop(former);
    let token = invite(&core, "a --replace");
    core.terminate();
    let edge = site(&format!("{MQTT} --join {token}")).start();
    [("gone", ""), ("state", "new")].iter().for_each(|(name, value)| retain(&mut client(&edge), name, value));
    let core = core.restart();
    await_output(&edge, "edge status", "online");
    until("the messages have returned", || edge.printed().contains("has returned the retained messages"));
    client(&edge).subscribed("#", 1).gets("eco new");
    await_values(&core, "mqtt", "eco old x new");
    await_values(&edge, "mqtt", "new");
}

fn is_trusted(edge: &Broker, authority: &Path) -> bool {
    let https = Https {
        address: edge.port("device-http"),
        truststore: authority.to_owned(),
        keystore: None,
        headers: String::new(),
    };
    https.try_send("GET /healthz", "").is_ok()
}

#[test]
fn devices_trust_each_machine_of_a_site_for_the_names_that_it_was_granted() {
    let (core, home) = (core("").start(), tempfile::tempdir().unwrap());
    let start = |arguments: &str, file: &str| {
        let flags = format!("--join {} --join-certificate {}/{file}", invite(&core, arguments), home.path().display());
        site(&format!("{flags} --device-http https://127.0.0.1:0")).start()
    };
    std::fs::write(home.path().join("own.pem"), "a key").unwrap();
    let refused = site(&format!("--join-certificate {}/own.pem", home.path().display())).try_start().err().unwrap();
    assert!(refused.contains("would be overwritten"), "{refused}");
    let file = home.path().join("first.pem");
    let check = ["server", "--check", "--mqtt", "mqtts://127.0.0.1:0", "--join-certificate", file.to_str().unwrap()];
    crate::program::without_broker(&check).success();
    assert!(!file.exists());
    let first = start("a", "first.pem");
    await_output(&core, "edge status a", "edge set a --host HOST");
    cli(&core, "edge set a --host plant.example:8883").fails_with("leave out any port");
    cli(&core, "edge set a --host plant.example").success();
    let authority = home.path().join("ca.pem");
    std::fs::write(&authority, cli(&core, "edge ca").success()).unwrap();
    until("the certificate is loaded", || first.printed().contains("certificates reloaded"));
    assert!(!is_trusted(&first, &authority));
    cli(&core, "edge set a --host plant.example,127.0.0.1").success();
    until("the address is in the certificate", || is_trusted(&first, &authority));
    drop(first);
    let second = start("a --replace", "second.pem");
    until("the new machine is trusted", || is_trusted(&second, &authority));
}
