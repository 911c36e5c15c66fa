//! `tidemark log verify`: checks every byte and changes nothing.

use std::{io::Write, path::PathBuf};

use clap::Args;
use serde_json::{Value, json};
use tidemark_server::journal::Recovery;

use super::{
    audit::{Audit, audit, coverage, read_journal},
    directory::{Directory, name},
};
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark log verify tidemark-data                    journal, checkpoint and all partitions
  tidemark log verify tidemark-data/sensors-0          one partition
  tidemark log verify /backup/sensors-0                a copy

The broker must be stopped. Damage is printed with its file and position, and the exit code is 1. A torn tail from \
kill -9 is only noted if the journal covers it, because the next start rewrites it.

With --json, a line for the journal, for meta.properties and per partition; `log` is null for the first two:
  {\"name\":\"sensors-0\",\"ok\":true,\"log\":{\"segments\":1,\"batches\":20,\"records\":500,\"first_offset\":0,\"next_offset\":500,\"bytes\":\
65536},\"remarks\":[{\"bad\":false,\"text\":\"…\"}]}";

/// Checks every byte: checksums, order, indexes, journal
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Verify {
    /// A data directory, or the directory of one partition
    dir: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// The result for the journal, `meta.properties` or one partition.
struct Verdict {
    ok: bool,
    /// A summary line, followed by one line per problem.
    text: String,
    object: Value,
}

impl Verify {
    pub(super) fn run(self) -> Result<(), Failure> {
        let directory = Directory::open(&self.dir)?;
        let mut out = output::stdout();
        let recovered = read_journal(&directory);
        let mut good = true;
        let mut print_verdict = |verdict: Verdict| {
            good &= verdict.ok;
            let line = if self.json { verdict.object.to_string() } else { verdict.text };
            writeln!(out, "{line}").and_then(|()| out.flush())
        };
        if let Some(recovered) = &recovered {
            print_verdict(journal(recovered))?;
        }
        if directory.whole {
            print_verdict(meta(directory.node_id()))?;
        }
        for dir in &directory.partitions {
            print_verdict(partition(&audit(&directory, dir, coverage(recovered.as_ref(), dir))?))?;
        }
        if good {
            return Ok(());
        }
        Err(Failure::new(format!("{} is damaged", self.dir.display()))
            .next(format!("`tidemark log repair {}` shows what can be repaired", self.dir.display())))
    }
}

fn verdict(ok: bool) -> &'static str {
    if ok { "ok" } else { "BAD" }
}

/// Builds the JSON result for the journal or `meta.properties`.
fn object(name: &str, faults: &[String]) -> Value {
    let remarks: Vec<_> = faults.iter().map(|text| json!({ "bad": true, "text": text })).collect();
    json!({ "name": name, "ok": faults.is_empty(), "log": null, "remarks": remarks })
}

fn journal(recovered: &Result<Recovery, String>) -> Verdict {
    let recovery = match recovered {
        Ok(recovery) => recovery,
        Err(cause) => {
            let object = object("journal", std::slice::from_ref(cause));
            return Verdict { ok: false, text: format!("journal: BAD, {cause}"), object };
        }
    };
    let damage = recovery.damage().iter();
    let faults: Vec<_> = damage
        .map(|damage| format!("positions {} to {} were synced and cannot be read", damage.from.0, damage.to.0))
        .collect();
    let replicas = recovery.checkpoint().map_or(0, |known| known.replicas.len());
    let (ok, end) = (faults.is_empty(), recovery.end().0);
    let mut text = format!("journal: {}, ends at position {end}, checkpoint of {replicas} logs", verdict(ok));
    faults.iter().for_each(|fault| text.extend(["\n  BAD ", fault]));
    Verdict { ok, text, object: object("journal", &faults) }
}

fn meta(node: Result<i32, Failure>) -> Verdict {
    const NAME: &str = "meta.properties";
    match node {
        Ok(node) => Verdict { ok: true, text: format!("{NAME}: ok, node {node}"), object: object(NAME, &[]) },
        Err(failure) => {
            let object = object(NAME, &[failure.to_string()]);
            Verdict { ok: false, text: format!("{NAME}: BAD, {failure}"), object }
        }
    }
}

fn partition(audit: &Audit) -> Verdict {
    let ok = audit.is_good();
    let mut text = format!("{}: {}", audit.summary(), verdict(ok));
    for remark in &audit.remarks {
        text.extend([if remark.is_bad() { "\n  BAD " } else { "\n  note " }, &remark.text]);
    }
    let remarks = audit.remarks.iter().map(|remark| json!({ "bad": remark.is_bad(), "text": remark.text }));
    let remarks: Vec<_> = remarks.collect();
    let object = json!({ "name": name(&audit.dir), "ok": ok, "log": audit.counts(), "remarks": remarks });
    Verdict { ok, text, object }
}
