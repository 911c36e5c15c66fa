//! The commands that build a part of the workspace share their crates with `cargo test --workspace`.
#![cfg(test)]

use std::{collections::BTreeSet, process::Command};

/// Returns a line for each crate, with its features.
fn crates(arguments: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--offline", "--prefix=none", "--format={p} {f}"]);
    let output = cargo.args(arguments.split(' ')).output().unwrap();
    let listed = String::from_utf8_lossy(&output.stdout).replace(" (*)", "");
    assert!(listed.contains("tokio"), "{output:?}");
    listed.lines().map(str::to_owned).collect()
}

#[test]
fn the_first_run_builds_what_the_tests_need() {
    let others = &crates("-p tidemark --features=dev --edges=no-dev") - &crates("--workspace");
    assert!(others.is_empty(), "the tests have more features of {others:#?}; add them to `dev` in Cargo.toml");
}

#[test]
fn the_unit_tests_of_one_crate_need_no_other_build() {
    let others = &crates("-p features") - &crates("--workspace");
    assert!(others.is_empty(), "the tests have more features of {others:#?}; add them to tests/features/Cargo.toml");
}
