//! `tiering.md`.

use harness::{bucket::Bucket, files::copy_dir};

use super::{super::setup::*, manual::Recipe};
use crate::buckets::tiering::{
    recovery::await_point,
    setup::{await_health, quick_deletion, slices},
};

const TOPIC: &str = "plant-7.sensors";

fn hurried() -> BrokerOptions {
    quick_deletion(broker()).set("tidemark.remote.upload.ms", "30").set("tidemark.remote.recovery.ms", "200")
}

fn recipe(bucket: &Bucket, mut recipe: Recipe) -> Recipe {
    recipe.environment = bucket.env();
    recipe.fill_in("s3://plant-history/core", bucket.url());
    recipe
}

fn await_upload(broker: &Broker, end: i64) {
    until("the records are uploaded", || offset(broker, TOPIC, -5) == end - 1);
    await_point(broker);
}

/// Starts a broker whose file tiers and keeps the topic, with 300 year-old records in the store.
fn tiering(options: BrokerOptions, bucket: &Bucket) -> Broker {
    let options = bucket.env().into_iter().fold(options, |options, (name, value)| options.environment(name, value));
    let options = forever(options).argument("--remote").argument(&bucket.url());
    let broker = with_history(options.set("tidemark.remote.topics", "*.sensors"), TOPIC, "");
    await_upload(&broker, 300);
    broker
}

#[test]
fn a_topic_is_tiered_and_its_store_moves() {
    let bucket = Bucket::file();
    let mut recipe = recipe(&bucket, Recipe::of("tiering.md", "Tiered topics"));
    let mut first = with_history(recipe.server(hurried()), TOPIC, "--config retention.ms=400d");
    recipe.run_rest(&first);
    await_upload(&first, 300);
    cli(&first, &format!("topic config set {TOPIC} local.retention.bytes=0")).success();
    crate::buckets::tiering::setup::await_cold(&first, TOPIC);
    first.terminate();
    let other = Bucket::file();
    copy_dir(bucket.path().unwrap(), other.path().unwrap());
    drop(bucket);
    let moved = hurried().data(first.data()).argument("--remote").argument(&other.url()).start();
    assert_keeps(&moved, TOPIC, 0..300);
}

#[test]
fn the_bucket_alone_has_the_records_and_their_retention() {
    let bucket = Bucket::new();
    let mut old = tiering(hurried(), &bucket);
    old.kill();
    let mut recipe = recipe(&bucket, Recipe::of("tiering.md", "Recover from the bucket alone"));
    let listed = recipe.run(&old, "backup list");
    recipe.fill_in("=ID", format!("={}", listed.split_whitespace().last().unwrap()));
    let new = recipe.server(hurried()).start();
    recipe.run_rest(&new);
    await_health(&new);
    assert_keeps(&new, TOPIC, 0..300);
    let count = slices(&bucket).len();
    write(&new, "plant-8.sensors", 0..1);
    until("the pattern tiers a new topic", || slices(&bucket).len() > count);
}

#[test]
fn the_printed_command_restores_what_an_older_image_lacks() {
    let bucket = Bucket::new();
    let image = tempfile::tempdir().unwrap();
    let mut original = tiering(hurried(), &bucket);
    original.terminate();
    copy_dir(original.data(), image.path());
    let mut original = original.restart();
    write_old(&original, TOPIC, 300..400);
    await_upload(&original, 400);
    original.kill();

    let options = bucket.env().into_iter().fold(hurried(), |options, (name, value)| options.environment(name, value));
    let old = options.data(image.path()).argument("--remote").argument(&bucket.url()).start();
    await_problem(&old, "store adopt");
    cli(&old, "store adopt --yes").success();
    await_problem(&old, "the store has records that this cluster lacks");
    let mut recipe = recipe(&bucket, Recipe::of("tiering.md", "Records that the cluster lacks"));
    let listing = recipe.take("store clean");
    let printed = recipe.attempt(old.kafka(), &listing).err;
    let advice = printed.split('`').find_map(|part| part.strip_prefix("tidemark ")).unwrap();
    let advice = advice.replace("TOPIC", TOPIC).replace("NAME", "newer") + " --yes";
    recipe.attempt(old.kafka(), &shlex::split(&advice).unwrap()).success();
    recipe.run(&old, "store clean --yes");
    await_health(&old);
    assert_keeps(&old, TOPIC, 0..300);
    assert_has(&old, "newer", 0..400);
}
