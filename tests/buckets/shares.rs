//! Directories on a file system that lacks the standard library's sync, as an SMB share on macOS does.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::{fs, process::Command};

use super::watched::filled;
use crate::program::{CommandOutput, against};

/// The fallback does not go through the C library, so this library fails only the first kind of sync.
const LIBRARY: &str = r#"
#include <errno.h>
#include <stdlib.h>
int fsync(int file) { errno = atoi(getenv("SYNC_ERROR")); return -1; }
"#;

#[test]
fn a_sync_that_is_unsupported_is_replaced_and_one_that_fails_is_an_error() {
    let broker = filled(1);
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("sync.c"), LIBRARY).unwrap();
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o", "sync.so", "sync.c"]).current_dir(&home).status();
    assert!(compiled.unwrap().success());
    for line in [
        "backup create DIR/a --keep 1",
        "backup create file://DIR/b --store-wait 0s",
        "export t -o DIR/c/",
        "export t -o DIR/t.csv",
    ] {
        let line = line.replace("DIR", home.path().to_str().unwrap());
        let run = |error: i32| {
            let mut command = against(broker.kafka(), &Vec::from_iter(line.split(' ')));
            command.env("LD_PRELOAD", home.path().join("sync.so")).env("SYNC_ERROR", error.to_string());
            CommandOutput::of(command.output().unwrap())
        };
        run(libc::EIO).fails_with("Input/output error");
        run(libc::ENOTSUP).success();
        run(libc::EINVAL).success();
    }
}
