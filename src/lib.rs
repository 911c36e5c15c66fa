//! The commands of the `tidemark` program, with one file or folder for each.
//!
//! Most commands are Kafka clients and work with any compatible broker. `server` runs an [`assembly`], and `log` and
//! `cert` work on files. All of them use only the public APIs of the other crates.

mod acl;
mod address;
mod arguments;
pub mod assembly;
mod backup;
mod cert;
mod client_file;
mod clock;
mod cluster;
mod command;
mod completion;
mod connect;
mod consume;
mod deletion;
mod device;
mod edge;
mod export;
mod failure;
mod filter_options;
mod group;
mod health;
mod json;
mod key_value;
mod log;
mod logging;
mod managed;
mod mirror;
mod mqtt;
mod mqtt_rules;
mod output;
mod partition;
mod produce;
mod progress;
mod queue;
mod quota;
mod reading;
mod report;
mod route;
mod separator;
mod server;
mod signals;
mod single_replicas;
mod socket;
mod store;
mod time;
mod topic;
mod txn;
mod user;

use std::process::ExitCode;

pub use failure::Failure;
use tidemark_query::position;

/// Parses the arguments of the process, runs the command and returns its exit code.
pub fn run() -> ExitCode {
    match arguments::parse() {
        Ok(cli) => match cli.run(arguments::with_help) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => failure.report(),
        },
        Err(usage) => {
            // A closed pipe while printing help is not a failure.
            let _ = usage.print();
            if usage.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
        }
    }
}
