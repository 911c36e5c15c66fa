//! Gives the program its build date, which is the earliest time that the broker believes.

use std::{env, time::SystemTime};

#[allow(clippy::disallowed_methods, reason = "the build reads the real clock")]
fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let now = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let seconds = env::var("SOURCE_DATE_EPOCH").ok().and_then(|text| text.parse().ok()).unwrap_or_else(now);
    println!("cargo::rustc-env=TIDEMARK_BUILD_SECONDS={seconds}");
}
