//! Settings that the core gives to its sites.

use harness::{
    Broker,
    mqtt::{Connect, Message, QOS1},
    until,
};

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

pub fn apply(core: &Broker, text: &str, flags: &str) -> CommandOutput {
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
fn a_shorter_retention_is_counted_in_the_plan_and_reported_by_every_site() {
    let core = core("").start();
    let sites = [bakery(&core, "a", "--managed --expose kafka"), bakery(&core, "b", "--managed")];
    for site in &sites {
        produce(site, "sensors", "1 2 3");
    }
    let plan = apply(&core, &retention(1), "").err;
    assert!(plan.contains("a: topic sensors loses 3 records") && plan.contains("may delete records at b;"), "{plan}");
    let applied = apply(&core, &retention(1), "--yes").err;
    assert!(applied.contains("b: [topics.sensors] topic sensors loses 3 records"), "{applied}");
    let without_retention = "select = { kind = \"bakery\" }\n[topics.archive]\n";
    apply(&core, &format!("{without_retention}config.retention.ms = -1\n"), "--yes").success();
    crate::history::setup::write_old(&sites[0], "archive", 0..4);
    let plan = apply(&core, without_retention, "").err;
    assert!(plan.contains("a: topic archive loses 4 records"), "{plan}");
    cli(&core, "edge set a --label kind=shop").fails_with("a: topic archive loses 4 records");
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

    until("a copy that waits is no problem", || !cli(&core, "cluster status").success().contains("a.sensors"));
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
    let advised = failed.split("keep trying, and `tidemark ").nth(1).and_then(|rest| rest.split('`').next()).unwrap();
    assert!(cli(&core, advised).success().lines().any(|line| line.starts_with("a ")));
    let core = core.restart();
    ["a", "b"].iter().for_each(|name| drop(await_state(&core, name, "online")));
    await_settings(&core, "a", "failed");
    assert!(apply(&core, BAKERIES, "--yes").failed().contains("does not spread"));
    assert!(has_retention(&a, 2_592_000_000) && has_retention(&b, 111_000));
    cli(&core, "edge set a --label kind=other").fails_with("would lose the settings of bakeries");
    cli(&core, "edge set a --label kind=other --force").success();
    // This takes longer than the failed change would have to be watched.
    apply(&core, "select.kind = \"other\"\n[topics.x]", "--yes --name later --first a --watch 3s").success();
    assert!(has_retention(&b, 111_000));
    assert!(apply(&core, BAKERIES, "--yes").failed().contains("waits for a, which it no longer selects"));
    cli(&core, "edge set a --label kind=bakery --force").success();
    assert!(cli(&core, "edge settings rollback bakeries --yes").success().contains("2 applied"));
    assert!(has_retention(&a, 111_000));
    apply(&core, &retention(222_000), "--yes --name other").fails_with("disagree about retention.ms");
}

#[test]
fn a_change_says_that_it_waits_for_an_offline_first_site() {
    let core = core("").start();
    let (mut a, _b) = (bakery(&core, "a", MANAGED), bakery(&core, "b", MANAGED));
    a.kill();
    await_settings(&core, "a", "offline");
    let notes = apply(&core, &retention(111_000), "--yes --first a --no-wait").err;
    assert!(notes.contains("when they connect: a; the others wait for them"), "{notes}");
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
        ("= 7", "= 0", 16),
        ("max-attempts = 7", "dead-letters = \"__consumer_offsets\"", 16),
        ("oven/#", "oven/#/x", 19),
    ] {
        apply(&core, &BAKERIES.replace(right, wrong), "--yes").fails_with(&format!("bakeries.toml, line {line}: "));
    }
    assert_eq!(cli(&core, "edge settings list --json").success(), "");
}

#[test]
fn a_topic_stays_at_the_site_although_another_of_its_values_fails() {
    let (core, home) = (core("").start(), tempfile::tempdir().unwrap());
    produce(&site("").data(home.path()).start(), "private", "1");
    apply(&core, "select = {}\ntopics.private = { mirror = false, config.tidemark.storage = \"volatile\" }", "--yes")
        .success();
    let edge = site(&format!("--join {} --managed", invite(&core, "a --label kind=bakery"))).data(home.path()).start();
    await_settings(&core, "a", "failed");
    produce(&edge, "public", "2");
    await_values(&core, "a.public", "2");
    cli(&core, "consume a.private").error();
}

#[test]
fn a_route_repeats_nothing_under_a_new_name_or_when_its_target_returns() {
    let core = core("").start();
    let edge = bakery(&core, "a", "--managed");
    for (name, target, values) in
        [("r", "o", "1"), ("r", "p", "1 2"), ("r", "o", "1 2 3"), ("s", "o", "1 2 3 4"), ("r", "o", "1 2 3 4 5")]
    {
        apply(
            &core,
            &format!("select = {{}}\ntopics.t = {{}}\nroutes.{name} = {{ from = \"t\", to = \"{target}\" }}"),
            "--yes",
        )
        .success();
        produce(&edge, "t", values.rsplit(' ').next().unwrap());
        await_values(&edge, target, values);
        await_output(&edge, "route list --json", r#""lag":0"#);
    }
}

#[test]
fn a_site_checks_its_route_without_a_request_that_could_time_out() {
    let core = core("").start();
    let edge = site(&format!("--join {} --managed", invite(&core, "a"))).http().start();
    await_output(&edge, "edge status", "online");
    let text = "select = {}\ntopics.t = {}\nroutes.r = { from = \"t\", to = \"o\" }";
    assert!(apply(&core, text, "--yes").success().contains("1 applied"));
    // This command asks twice, which shows that the requests are counted.
    cli(&edge, "route list").success();
    let page = edge.metrics();
    assert!(page.contains("tidemark_requests_total{api=\"DescribeRoutes\"} 2\n"), "{page}");
}

#[test]
fn a_site_keeps_its_settings_until_the_restore_of_its_core_is_confirmed() {
    let (options, home) = (core("--set cluster.id=AAAAAAAAQACAAAAAAAAABw"), tempfile::tempdir().unwrap());
    let core = options.clone().start();
    let edge = bakery(&core, "a", "--managed");
    cli(&core, &format!("backup create {}", home.path().display())).success();
    apply(&core, &retention(111_000), "--yes").success();
    drop(core);
    let core = options.start();
    cli(&core, &format!("backup restore {}", home.path().display())).success();
    await_output(&core, "edge list", "differ from the documents of the restored core");
    assert!(has_retention(&edge, 111_000));
    cli(&core, "backup confirm").fails_with("newer settings than the backup");
    cli(&core, "backup confirm --force").success();
    until("the site follows the backup", || !has_retention(&edge, 111_000));
}

#[test]
fn a_queue_that_the_site_refuses_gets_no_topic_for_dead_letters() {
    let core = core("").start();
    let edge = bakery(&core, "a", MANAGED);
    apply(
        &core,
        "select = { kind = \"bakery\" }\n[queues.work]\nmax-attempts = 30000\ndead-letters = \"dlq.work\"\n",
        "--yes",
    );
    await_settings(&core, "a", "failed");
    assert!(!cli(&edge, "topic list").success().contains("dlq.work"));
}

#[test]
fn a_new_problem_at_a_first_site_holds_the_change_and_fails_the_check() {
    let core = core("").start();
    let (a, b) = (bakery(&core, "a", MANAGED), bakery(&core, "b", MANAGED));
    let rules = |filter| format!("select = {{}}\nmqtt.rules = [\"{filter} sensors\", \"# -\"]");
    apply(&core, &rules("raw/#"), "--yes").success();
    apply(&core, &rules("Raw/#"), "--yes --first a --watch 20s --no-wait").success();
    let sensor = Connect { is_v3: true, ..Connect::persistent("sensor") };
    let publish = |edge: &Broker| sensor.try_to(edge.port("mqtt")).ok()?.try_publish(&Message::new(QOS1, "raw/1", "x"));
    until("the first site refuses", || publish(&a).is_none() && cli(&a, "cluster status").out.contains("raw/1"));
    await_output(&core, "edge status a", "the change of bakeries is held");
    assert!(cli(&core, "cluster status --check").out.contains("does not get past its first sites (a)"));
    // A job that applies all files again releases nothing.
    apply(&core, &rules("Raw/#"), "--yes --first a --watch 1s").fails_with("the change is held at a");
    assert_eq!(publish(&b), Some(0));
    let log = cli(&core, "edge logs a --json").json();
    assert!(log["lines"].to_string().contains("raw/1") && log["memory_bytes"].as_u64() > Some(0), "{log}");
    cli(&core, "edge settings rollback bakeries --yes").success();
    until("the first site accepts again", || publish(&a) == Some(0));
    assert!(!cli(&core, "cluster status").out.contains("first sites"));
}

#[test]
fn a_refusal_that_the_check_does_not_show_holds_a_change_too() {
    let core = core("").start();
    let (a, b) = (bakery(&core, "a", MANAGED), bakery(&core, "b", MANAGED));
    let rules = |all| format!("select = {{}}\nmqtt.rules = [{all}]\n");
    apply(&core, &rules(r#""raw/# sensors""#), "--yes").success();
    until("a device has worked", || try_publish(&a, "raw/1"));
    for (wrong, words) in [
        (r##""Raw/# sensors", "# -""##, "are refused for \"raw/1\""),
        (r#""Raw/# sensors""#, "instead of following \"raw/#\""),
    ] {
        apply(&core, &(rules(wrong) + "topics.other = {}"), "--yes --first a --watch 1m --no-wait").success();
        until(words, || {
            try_publish(&a, "raw/1");
            cli(&core, "edge status a").out.contains(words)
        });
        apply(&core, &(rules(wrong) + "topics.unrelated = {}"), "--yes")
            .fails_with("still has a part of the change that is held at a");
    }
    client(&b).publish("raw/1", "kept");
    await_values(&b, "sensors", "kept");
    assert!(cli(&core, "edge settings history bakeries").success().contains("only at its first sites"));
}

/// A change of the rules closes the connections.
fn try_publish(edge: &Broker, name: &str) -> bool {
    let connected = Connect::default().try_to(edge.port("mqtt"));
    connected.is_ok_and(|mut own| own.try_publish(&Message::new(QOS1, name, "x")) == Some(0))
}

#[test]
fn neither_stray_messages_nor_a_restart_hide_the_harm_of_a_change() {
    let mut core = core("").start();
    let (mut a, _b) = (bakery(&core, "a", MANAGED), bakery(&core, "b", MANAGED));
    let rules = |filter| format!("select = {{}}\nmqtt.rules = [\"{filter} sensors\"]");
    let has_stored = |edge: &Broker, text: &str| cli(edge, "consume __tidemark_link").out.contains(text);
    apply(&core, &rules("plant/+/temp"), "--yes").success();
    until("the site has the rule", || try_publish(&a, "plant/7/temp") && !cli(&a, "consume sensors").out.is_empty());
    assert!(try_publish(&a, "plant/7/debug"));
    apply(&core, &rules("plant/+/Temp"), "--yes --first a --watch 1m --no-wait").success();
    until("the site has the change", || has_stored(&a, "plant/+/Temp"));
    core.terminate();
    until("the site has noted the harm", || try_publish(&a, "plant/7/temp") && has_stored(&a, "instead of following"));
    a.kill();
    let (core, _a) = (core.restart(), a.restart());
    await_output(&core, "edge status a", "instead of following \"plant/+/temp\"");
}

#[test]
fn a_problem_that_outlasts_a_held_change_does_not_hold_its_correction() {
    let core = core("").start();
    let (a, b) = (bakery(&core, "a", MANAGED), bakery(&core, "b", MANAGED));
    let rules = |filter| format!("select = {{}}\nmqtt.rules = [\"{filter} sensors\", \"# -\"]");
    let publish = |id: &str| {
        let sensor = Connect { is_v3: true, id, ..Connect::default() };
        sensor.try_to(a.port("mqtt")).ok()?.try_publish(&Message::new(QOS1, "raw/1", "x"))
    };
    apply(&core, &rules("raw/#"), "--yes").success();
    apply(&core, &rules("Raw/#"), "--yes --first a --watch 1m --no-wait").success();
    until("the change is held", || publish("first").is_none() && cli(&core, "edge status a").out.contains("is held"));
    // The problem names the latest clients, and the core learns of these only after the correction.
    ["second", "third"].iter().for_each(|id| assert_eq!(publish(id), None));
    apply(&core, &rules("raw/+"), "--yes --first a --watch 1s --no-wait").success();
    until("the site has the correction", || try_publish(&a, "raw/2"));
    await_output(&core, "edge status a", "third");
    std::thread::sleep(std::time::Duration::from_secs(10));
    assert!(!cli(&core, "edge status a").out.contains("is held"));
    assert_eq!(publish("third"), Some(0));
    until("the correction has spread", || cli(&b, "consume __tidemark_link").out.contains("raw/+"));
}

#[test]
fn a_refusal_under_a_change_that_was_rolled_back_holds_the_next_change_too() {
    let core = core("").start();
    let (mut a, _b) = (bakery(&core, "a", MANAGED), bakery(&core, "b", MANAGED));
    let rules = |filter| format!("select = {{}}\nmqtt.rules = [\"{filter} sensors\", \"# -\"]");
    let await_hold = |a: &Broker| {
        until("the change is held", || !try_publish(a, "raw/1") && cli(&core, "edge status a").out.contains("is held"));
    };
    apply(&core, &rules("raw/#"), "--yes").success();
    apply(&core, &rules("Raw/#"), "--yes --first a --watch 1m --no-wait").success();
    await_hold(&a);
    // The core still has the site's report about the first change when the second one begins.
    a.kill();
    cli(&core, "edge settings rollback bakeries --yes --no-wait").success();
    apply(&core, &rules("RAW/#"), "--yes --first a --watch 5s --no-wait").success();
    await_hold(&a.restart());
}

#[test]
fn a_second_rollback_needs_a_version_from_the_history() {
    let core = core("").start();
    let (edge, _own) = (bakery(&core, "a", "--managed"), join(&core, "b", ""));
    [111_000, 222_000, 333_000].into_iter().for_each(|ms| drop(apply(&core, &retention(ms), "--yes").success()));
    cli(&core, "edge settings rollback bakeries --yes").success();
    cli(&core, "edge settings rollback bakeries --yes").fails_with("--to REVISION");
    assert!(has_retention(&edge, 222_000));
    assert!(cli(&core, "edge settings history bakeries").success().contains("as revision 2, by a rollback"));
    cli(&core, "edge settings rollback bakeries --to 9 --yes").fails_with("does not have revision 9");
    cli(&core, "edge settings rollback bakeries --to 1 --yes").success();
    assert!(has_retention(&edge, 111_000));
    cli(&core, "edge logs b").fails_with("--managed");
}
