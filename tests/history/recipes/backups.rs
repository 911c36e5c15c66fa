//! `backups.md`, and the repair of `storage.md`.

use age::secrecy::ExposeSecret;
use harness::bucket::Bucket;

use super::{super::setup::*, manual::Recipe};

#[test]
fn a_directory_restores_a_cluster_whose_file_is_lost() {
    let old = with_orders(forever(broker()), "");
    let mut recipe = Recipe::of("backups.md", "Backups");
    recipe.add("backups.md", "What is deleted");
    recipe.run_rest(&old);
    let new = broker().start();
    recipe.add("backups.md", "Restore");
    recipe.fill_in("new-1:9092", new.kafka());
    recipe.run_rest(&new);
    assert_keeps(&new, "orders", 0..300);
}

#[test]
fn an_encrypted_backup_restores_a_cluster_from_a_bucket() {
    let old = with_orders(forever(broker()), "");
    let bucket = Bucket::new();
    let key = age::pq::Identity::generate();
    let mut recipe = Recipe::of("backups.md", "Encryption");
    recipe.environment = bucket.env();
    recipe.fill_in("s3://backups/core", bucket.url());
    recipe.fill_in("age1…", key.to_public());
    recipe.workspace.write("key.txt", key.to_string().expose_secret());
    recipe.run(&old, "backup create");
    let new = broker().start();
    recipe.run(&new, "backup restore");
    cli(&new, "backup confirm").success();
    assert_keeps(&new, "orders", 0..300);
}

#[test]
fn the_tools_for_files_change_no_retention() {
    let mut recipe = Recipe::of("storage.md", "Inspect and repair the files");
    let data = recipe.workspace.path("tidemark-data");
    let mut first = with_history(forever(broker()).data(&data), "sensors", "");
    first.terminate();
    recipe.run_rest(&first);
    recipe.workspace.run("log repair tidemark-data --yes").success();
    assert_keeps(&broker().data(&data).start(), "sensors", 0..300);
}
