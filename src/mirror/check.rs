//! `tidemark mirror check`.

use std::io::Write;

use clap::Args;
use serde_json::json;
use tidemark_mirror::{FlowConfig, KeyReport, KeyUse, MirrorMakerFile};

use super::file::FileArgs;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror check mm2.properties
  tidemark mirror check mm2.properties --json | jq 'select(.status != \"used\")'

The command connects to no cluster. Its exit code is 1 if a key is unknown, unsupported or invalid.

With --json, one line per key; the line of a missing key is null:
  {\"line\":7,\"key\":\"topics\",\"status\":\"used\",\"reason\":\"selects topics\"}";

/// Explains every key of a MirrorMaker 2 properties file
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Check {
    #[command(flatten)]
    file: FileArgs,
    /// One JSON object per key and line
    #[arg(long)]
    json: bool,
}

impl Check {
    pub(super) fn run(self) -> Result<(), Failure> {
        let file = MirrorMakerFile::read(&self.file.path, &self.file.clusters).map_err(Failure::new)?;
        let mut out = output::stdout();
        let mut rows = vec![["LINE", "KEY", "STATUS", "REASON"].map(str::to_owned).to_vec()];
        for KeyReport { line, key, usage, reason } in &file.keys {
            let (line, status) = (Some(*line).filter(|line| *line > 0), status(*usage));
            if self.json {
                writeln!(out, "{}", json!({ "line": line, "key": key, "status": status, "reason": reason }))?;
            }
            let line = line.map_or_else(|| "-".to_owned(), |line| line.to_string());
            rows.push(vec![line, key.escape_debug().to_string(), status.to_owned(), reason.clone()]);
        }
        if !self.json {
            output::table(&mut out, &rows)?;
            if !file.flows.is_empty() {
                writeln!(out, "flows: {}", file.flows.iter().map(FlowConfig::name).collect::<Vec<_>>().join(", "))?;
            }
        }
        out.flush()?;
        match file.errors().count() + file.keys.iter().filter(|key| key.usage == KeyUse::Unknown).count() {
            0 => Ok(()),
            count => Err(Failure::new(format!("unknown, unsupported or invalid keys: {count}"))),
        }
    }
}

fn status(usage: KeyUse) -> &'static str {
    match usage {
        KeyUse::Used => "used",
        KeyUse::Mapped => "mapped",
        KeyUse::Ignored => "ignored",
        KeyUse::Unknown => "unknown",
        KeyUse::Unsupported => "unsupported",
        KeyUse::Invalid => "invalid",
    }
}
