//! `mirror.md`, `mirror-maker.md`, `edge.md`, and the mirror of `replay.md`.

use harness::Process;

use super::{super::setup::*, manual::Recipe};
use crate::{
    edge::sites::{await_state, core, join, site},
    program::tidemark_with,
};

const COPY: &str = "plant-7.sensors";

/// An edge whose file keeps 300 year-old records, and a core with the built-in retention that has their copy.
struct Pair {
    edge: Broker,
    core: Broker,
    recipe: Recipe,
    _mirror: Process,
}

fn await_values(broker: &Broker, topic: &str, count: usize) {
    until(&format!("{topic} has {count} records"), || {
        cli(broker, &format!("consume {topic} --read-committed")).out.lines().count() == count
    });
}

impl Pair {
    fn start() -> Self {
        let edge = with_history(forever(broker()), "sensors", "");
        let core = broker().start();
        let mut recipe = Recipe::of("mirror.md", "Mirror topics to another cluster");
        recipe.fill_in("edge:9092", edge.kafka());
        recipe.fill_in("core:9092", core.kafka());
        let mirror = recipe.start("mirror run");
        await_values(&core, COPY, 300);
        recipe.run(&core, "mirror status");
        Self { edge, core, recipe, _mirror: mirror }
    }
}

#[test]
fn a_failover_and_a_failback_keep_the_history_on_both_sides() {
    let Pair { edge, core, recipe, .. } = &mut Pair::start();
    recipe.add("mirror.md", "Failover");
    recipe.run_rest(core);
    assert_keeps(core, COPY, 0..300);
    write_old(core, COPY, 300..310);
    write_old(edge, "sensors", 900..905);

    recipe.add("mirror.md", "Failback");
    let _reverse = recipe.start("mirror reverse");
    await_values(edge, "sensors", 310);
    recipe.run_rest(edge);
    write_old(edge, "sensors", 310..320);
    await_values(core, COPY, 320);
    assert_keeps(edge, "sensors", 0..320);
    assert_has(edge, "unmirrored.2.sensors", 900..905);
    assert_keeps(core, COPY, 0..320);
}

#[test]
fn each_way_to_resume_a_copy_keeps_what_it_promises() {
    for choice in 0..3 {
        let Pair { edge, core, recipe, .. } = &mut Pair::start();
        cli(edge, "topic delete sensors").success();
        cli(edge, "topic create sensors").success();
        write_old(edge, "sensors", 300..310);
        await_problem(core, "mirror resume");
        recipe.add("mirror.md", "Stopped copies");
        let choices = [(); 3].map(|()| recipe.take("mirror resume"));
        recipe.attempt(core.kafka(), &choices[choice]).success();
        let expected = match choice {
            0 => vec![(COPY, 0..310)],
            1 => vec![(COPY, 0..300), ("plant-7.sensors-2", 300..310)],
            _ => vec![(COPY, 300..310)],
        };
        for (topic, numbers) in expected {
            await_values(core, topic, numbers.len());
            assert_keeps(core, topic, numbers);
        }
    }
}

/// Writes the file of `mirror-maker.md` for these two clusters.
fn write_properties(recipe: &Recipe, source: &Broker, target: &Broker) {
    let page = include_str!("../../../docs/mirror-maker.md");
    let file = page.split("```properties\n").nth(1).unwrap().split("```").next().unwrap();
    let file = file.replace("a.example:9092", &source.kafka().to_string());
    recipe.workspace.write("mm2.properties", &file.replace("b.example:9092", &target.kafka().to_string()));
}

#[test]
fn a_relay_with_the_file_of_mirror_maker_keeps_the_history() {
    let source = with_orders(forever(broker()), "");
    let target = broker().start();
    let mut recipe = Recipe::of("mirror-maker.md", "Mirror to any Kafka, and replace MirrorMaker 2");
    write_properties(&recipe, &source, &target);
    let _mirror = recipe.start("mirror run");
    await_values(&target, "A.orders", 300);
    assert_keeps(&target, "A.orders", 0..300);
}

/// The target looks as MirrorMaker 2 leaves it after 100 records. `mirror_maker::apache` runs the real one.
#[test]
fn the_move_from_mirror_maker_keeps_the_history() {
    let source = with_orders(forever(broker()), "");
    let target = broker().start();
    cli(&target, "topic create A.orders --config retention.ms=400d").success();
    let copied = cli(&source, "consume orders --json --max 100").success();
    tidemark_with(&target, &["produce", "A.orders", "--json"], &copied).success();
    let key = r#"["MirrorSourceConnector",{"cluster":"A","partition":0,"topic":"orders"}]"#;
    let offset = serde_json::json!({"key": key, "value": r#"{"offset":99}"#});
    tidemark_with(&target, &["produce", "mm2-offsets.A.internal", "--json"], &offset.to_string()).success();
    let mut recipe = Recipe::of("mirror-maker.md", "Move from MirrorMaker 2");
    write_properties(&recipe, &source, &target);
    for start in ["mirror check", "mirror plan", "mirror adopt"] {
        recipe.run(&target, start);
    }
    let _mirror = recipe.start("mirror run");
    await_values(&target, "A.orders", 300);
    assert_keeps(&target, "A.orders", 0..300);
}

#[test]
fn the_copy_of_a_replaced_edge_keeps_its_history() {
    let core = forever(eager(core(""))).start();
    let mut old = join(&core, "plant-7", "--set log.retention.ms=-1");
    cli(&old, "topic create sensors").success();
    write_old(&old, "sensors", 0..300);
    await_values(&core, COPY, 300);
    old.kill();
    let mut recipe = Recipe::of("edge.md", "Over the years");
    let token = recipe.run(&core, "edge invite");
    recipe.fill_in("TOKEN", token.trim());
    let new = recipe.server(site("")).start();
    write(&new, "sensors", 300..310);
    await_values(&core, COPY, 310);
    assert_keeps(&core, COPY, 0..310);
}

#[test]
fn a_site_that_changes_to_the_link_keeps_the_retention_of_its_copies() {
    let core = eager(core("")).start();
    let mirroring = site(&format!("--mirror-to {} --mirror-prefix plant-7.", core.kafka()));
    let mut old = with_history(forever(mirroring), "sensors", "");
    await_values(&core, COPY, 300);
    old.terminate();
    let token = Recipe::of("edge.md", "Change from `--mirror-to`").run(&core, "edge invite");
    let new = site(&format!("--join {}", token.trim())).data(old.data()).start();
    await_state(&core, "plant-7", "online");
    write_old(&new, "sensors", 300..310);
    await_values(&core, COPY, 310);
    assert_keeps(&core, COPY, 0..310);
}
