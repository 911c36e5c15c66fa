//! Settings that the core gives to its sites.

use harness::{Broker, until};

use super::sites::*;
use crate::{
    mqtt::setup::client,
    program::{BINARY, CommandOutput, cli},
};

const BAKERIES: &str = r#"select = { kind = "bakery" }

[topics.sensors]
config = { "retention.ms" = "2592000000" }
mirror = false

[routes.seconds]
from = "sensors"
to = "sums"
window = "1s"
grace = "500ms"
group-by = "key"
select = "MAX(value) AS peak"

[queues.work]
max-attempts = 7

[mqtt]
rules = ["oven/# sensors"]
"#;
const MANAGED: &str = "--managed --mqtt 127.0.0.1:0";

fn apply(core: &Broker, text: &str, flags: &str) -> CommandOutput {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("bakeries.toml"), text).unwrap();
    cli(core, &format!("edge apply {}/bakeries.toml {flags}", home.path().display()))
}

fn bakery(core: &Broker, name: &str, flags: &str) -> Broker {
    let edge = site(&format!("--join {} {flags}", invite(core, &format!("{name} --label kind=bakery")))).start();
    await_output(&edge, "edge status", "online");
    edge
}

fn retention(ms: u64) -> String {
    format!("select = {{ kind = \"bakery\" }}\n[topics.sensors]\nconfig.retention.ms = {ms}\n")
}

fn has_retention(edge: &Broker, ms: u64) -> bool {
    cli(edge, "topic config get sensors").out.contains(&ms.to_string())
}

fn await_settings(core: &Broker, name: &str, state: &str) {
    await_output(
        core,
        &format!("edge list --label kind=bakery --state {state} --json"),
        &format!(r#""name":"{name}""#),
    );
}

#[test]
fn a_file_configures_the_managed_sites_that_it_selects_and_can_be_removed() {
    let core = core("").start();
    let (a, unmanaged, other) = (bakery(&core, "a", MANAGED), bakery(&core, "b", ""), join(&core, "c", MANAGED));
    cli(&a, "topic create sensors -c retention.ms=777000").success();
    let plan = apply(&core, BAKERIES, "").success();
    assert!(plan.contains("+ [routes.seconds]") && plan.contains("without --managed: b"), "{plan}");
    assert_eq!(cli(&core, "edge settings list --json").success(), "");

    let saved_by_notepad = format!("\u{feff}{}", BAKERIES.replace('\n', "\r\n"));
    assert!(apply(&core, &saved_by_notepad, "--yes").success().contains("1 applied, 1 unmanaged"));
    assert!(apply(&core, BAKERIES, "--yes").success().contains("stays as it is"));
    harness::documented::hold(BINARY.as_ref(), &["edge", "list"], &cli(&core, "edge list --json").success());
    assert!(has_retention(&a, 2_592_000_000));
    client(&a).publish("oven/1", "21");
    await_output(&core, "consume a.sums", r#""key":"oven/1","peak":21"#);
    assert_eq!(cli(&core, "consume a.sensors").out, "");
    assert!([unmanaged, other].iter().all(|edge| !cli(edge, "topic list").success().contains("sensors")));

    cli(&a, "topic config set sensors retention.ms=555000").success();
    await_output(&core, "edge list", "had changed retention.ms, and that was put back");
    cli(&core, "edge settings remove bakeries --yes").success();
    assert!(has_retention(&a, 777_000) && cli(&a, "route list --json").success().is_empty());
    await_values(&core, "a.sensors", "21");
}

#[test]
fn offline_new_and_replaced_sites_get_their_settings_also_through_a_regional_site() {
    let top = core("").start();
    let region = core(&format!("--join {} --managed", invite(&top, "eu"))).start();
    let mut offline = bakery(&region, "a", MANAGED);
    offline.kill();
    await_settings(&top, "eu/a", "offline");
    assert!(apply(&top, &retention(111_000), "--yes").success().contains("1 pending"));
    let (a, new) = (offline.restart(), bakery(&top, "b", MANAGED));
    ["eu/a", "b"].iter().for_each(|name| await_settings(&top, name, "applied"));
    assert!(has_retention(&a, 111_000) && has_retention(&new, 111_000) && !has_retention(&region, 111_000));
    drop((a, top));
    let replacement = site(&format!("--join {} --managed", invite(&region, "a --replace"))).start();
    until("the replacement has the settings", || has_retention(&replacement, 111_000));
    cli(&region, "edge settings remove core/bakeries --yes").fails_with("change it there");
}

#[test]
fn a_change_that_fails_at_its_first_site_does_not_spread_and_can_be_taken_back() {
    let core = core("").start();
    let (a, b) = (bakery(&core, "a", "--managed"), bakery(&core, "b", MANAGED));
    assert!(apply(&core, &retention(111_000), "--yes --first 1 --watch 1s").success().contains("2 applied"));
    let failed = apply(&core, BAKERIES, "--yes --first a --watch 1s").failed();
    assert!(failed.contains("no port for MQTT") && failed.contains("does not spread"), "{failed}");
    let core = core.restart();
    ["a", "b"].iter().for_each(|name| drop(await_state(&core, name, "online")));
    await_settings(&core, "a", "failed");
    assert!(has_retention(&a, 2_592_000_000) && has_retention(&b, 111_000));
    assert!(cli(&core, "edge settings rollback bakeries --yes").success().contains("2 applied"));
    assert!(has_retention(&a, 111_000));
    apply(&core, &retention(222_000), "--yes --name other").fails_with("disagree about retention.ms");
}

#[test]
fn a_mistake_in_the_file_names_its_line_and_changes_nothing() {
    let core = core("").start();
    for (right, wrong, line) in [
        ("topics.sensors", "topics.__tidemark_link", 3),
        ("retention.ms", "retention.days", 4),
        ("2592000000", "30 days", 4),
        ("mirror =", "mirrored =", 5),
        ("false", "no", 5),
        ("\"sums\"", "\"sensors\"", 7),
        ("1s", "1 fortnight", 10),
        ("MAX(value)", "MAX(value", 13),
        ("= 7", "= \"many\"", 16),
        ("oven/#", "oven/#/x", 19),
    ] {
        apply(&core, &BAKERIES.replace(right, wrong), "--yes").fails_with(&format!("bakeries.toml, line {line}: "));
    }
    assert_eq!(cli(&core, "edge settings list --json").success(), "");
}
