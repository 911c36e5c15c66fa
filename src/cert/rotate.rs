//! `tidemark cert rotate`: replaces the CAs of a directory.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde_json::json;
use tidemark_authority::rotation::Step;

use super::{Store, command::IssueOptions};
use crate::{
    failure::Failure,
    output::{self, shell_word},
};

const EXAMPLES: &str = r#"Examples:
  tidemark cert rotate certs trust      then copy ca.pem and peer-ca.pem to all brokers, and ca.pem to all clients
  tidemark cert rotate certs switch     then copy the other .pem files
  tidemark cert rotate certs finish     then copy ca.pem and peer-ca.pem again

Brokers load the files without a restart. Take the next step only when every machine has the files of the last one.

With --json:
  {"step":"trust","next":"switch"}"#;

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Which {
    /// Create new CAs, and trust them beside the old ones
    Trust,
    /// Replace all keys and certificates with ones from the new CAs
    Switch,
    /// Delete the old CAs, and no longer trust them
    Finish,
}

/// Replaces the CAs in three steps, without an outage
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Rotate {
    /// The directory that `cert init` created
    dir: PathBuf,
    /// The step
    #[arg(value_enum, ignore_case = true)]
    step: Which,
    #[command(flatten)]
    options: IssueOptions,
}

impl Rotate {
    pub(super) fn run(self) -> Result<(), Failure> {
        let (step, name, next, text) = match self.step {
            Which::Trust => (
                Step::Trust,
                "trust",
                Some("switch"),
                "the truststores have the old and the new CAs; copy ca.pem and peer-ca.pem to all brokers, and ca.pem to all clients",
            ),
            Which::Switch => (
                Step::Switch,
                "switch",
                Some("finish"),
                "all certificates are from the new CAs; copy server.pem and peer.pem to the brokers, and client.pem to the clients",
            ),
            Which::Finish => (
                Step::Finish,
                "finish",
                None,
                "the old CAs are deleted; copy ca.pem and peer-ca.pem again, and back up the folder ca",
            ),
        };
        Store::open(&self.dir, self.options.days)?.rotate(step)?;
        let command = next.map(|next| format!("\n  next: tidemark cert rotate {} {next}", shell_word(&self.dir)));
        let text = text.to_owned() + &command.unwrap_or_default();
        Ok(output::result(self.options.json, &json!({ "step": name, "next": next }), &text)?)
    }
}
