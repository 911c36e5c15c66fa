//! The commands of the `tidemark` program, with one file or folder for each.
//!
//! Most commands are Kafka clients and work with any compatible broker. `server` runs an [`assembly`], and `log` and
//! `cert` work on files. All of them use only the public APIs of the other crates.

mod acl;
mod arguments;
mod backup;
mod cert;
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
mod filter_options;
mod group;
mod health;
mod json;
mod key_value;
mod log;
mod logging;
mod mirror;
mod mqtt;
mod output;
mod partition;
mod produce;
mod progress;
mod queue;
mod quota;
mod report;
mod route;
mod separator;
mod server;
mod signals;
mod single_replicas;
mod store;
mod table;
mod table_options;
mod time;
mod topic;
mod txn;
mod user;
mod written_position;

use std::process::ExitCode;

pub use failure::Failure;
pub use tidemark_assembly as assembly;
use tidemark_assembly::{client_file, socket};
use tidemark_client::address;
use tidemark_export::reading;
use tidemark_failure as failure;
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
