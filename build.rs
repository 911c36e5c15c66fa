//! Has the linker keep together the code that every broker runs, which saves resident memory. docs/building.md has the
//! figures.

use std::{
    env,
    io::Write,
    path::Path,
    process::{Command, Stdio},
};

const SCRIPT: &str = "src/code_order.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    // Only the folder tells the profile. In `release`, the script would take seven seconds and save little.
    if !Path::new(&variable("OUT_DIR")).ancestors().take(5).any(|folder| folder.ends_with("dist")) {
        return;
    }
    let argument = format!("-T{}/{SCRIPT}", variable("CARGO_MANIFEST_DIR"));
    if links_with(&argument) == Some(true) {
        println!("cargo::rustc-link-arg-bins={argument}");
    } else {
        println!("cargo::warning=The linker cannot use {SCRIPT}, so a broker will need up to 5 MB more memory.");
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// Links an empty program, because linkers such as gold and mold refuse the script.
fn links_with(argument: &str) -> Option<bool> {
    let mut rustc = Command::new(variable("RUSTC"))
        .args(["-", "--target", &variable("TARGET"), "--out-dir", &variable("OUT_DIR")])
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'))
        .arg(format!("-Clink-arg={argument}"))
        .stdin(Stdio::piped())
        .spawn()
        .ok()?;
    rustc.stdin.take()?.write_all(b"fn main() {}").ok()?;
    Some(rustc.wait().ok()?.success())
}
