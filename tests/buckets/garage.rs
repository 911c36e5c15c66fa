//! Garage accepts a conditional write and overwrites, so whatever depends on conditions must refuse it.

use std::{fs, process::Command};

use harness::{Process, bucket::Bucket, eventually, free_address, wait::TIMEOUT};

use crate::{
    program::CommandOutput,
    replay::setup::{command, readings, with_lines},
};

/// Garage accepts only keys of this form.
const KEY_ID: &str = "GK000000000000000000000000";
const SECRET: &str = "0000000000000000000000000000000000000000000000000000000000000000";

#[test]
#[ignore = "needs Garage, whose program TIDEMARK_TEST_GARAGE names"]
fn garage_is_refused_for_exports() {
    let (directory, api, rpc) = (tempfile::tempdir().unwrap(), free_address(), free_address());
    let settings = format!(
        "metadata_dir = 'meta'\ndata_dir = 'data'\nreplication_factor = 1\nrpc_secret = '{SECRET}'\n\
         rpc_bind_addr = '{rpc}'\nrpc_public_addr = '{rpc}'\n[s3_api]\ns3_region = 'us-east-1'\napi_bind_addr = '{api}'\n"
    );
    fs::write(directory.path().join("garage.toml"), settings).unwrap();
    let garage = |line: &str| {
        let mut command = Command::new(std::env::var_os("TIDEMARK_TEST_GARAGE").expect("TIDEMARK_TEST_GARAGE"));
        command.current_dir(&directory).args(["-c", "garage.toml"]).args(line.split(' '));
        command
    };
    let _server = Process::start(garage("server"));
    let manage = |line: &str| {
        let attempt = || garage(line).output().ok().filter(|output| output.status.success());
        CommandOutput::of(eventually(line, TIMEOUT, attempt)).out
    };
    manage(&format!("layout assign -z a -c 1G {}", &manage("node id -q")[..16]));
    manage("layout apply --version 1");
    manage(&format!("key import --yes {KEY_ID} {SECRET}"));
    manage("bucket create tests");
    manage(&format!("bucket allow --read --write tests --key {KEY_ID}"));

    let (broker, bucket) = (with_lines(1, &readings(0..1)), Bucket::at(api));
    let run = |line: &str| {
        let mut command = bucket.configure(command(broker.kafka(), line));
        CommandOutput::of(
            command.env("AWS_ACCESS_KEY_ID", KEY_ID).env("AWS_SECRET_ACCESS_KEY", SECRET).output().unwrap(),
        )
    };
    run("store check s3://tests").fails_with("If-None-Match");
    run("export t -o s3://tests/lake").fails_with("If-None-Match");
    assert_eq!(run("store check s3://tests --allow-overwrites --json").json()["refuses_overwrites"], false);
    run("store check s3://tests --s3-region eu-west-1").fails_with("set the region to us-east-1");
    run("store check s3://other").fails_with("has no bucket `other`");
}
