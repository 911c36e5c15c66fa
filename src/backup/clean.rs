//! `tidemark backup clean`: removes the data that no manifest describes, which no other command touches.

use clap::Args;
use indicatif::DecimalBytes;
use serde_json::json;
use tidemark_operations::backup::Unknown;

use super::source::Place;
use crate::{failure::Failure, output, time};

#[derive(Debug, Args)]
pub(crate) struct Clean {
    #[command(flatten)]
    place: Place,
    /// Remove the data; without this, the command only prints the plan
    #[arg(long, short)]
    yes: bool,
    /// Include the data of an unfinished backup, with which the next run would continue. No backup may be running
    #[arg(long)]
    force: bool,
}

impl Clean {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let source = self.place.open(&[]).await?;
        let (chosen, spared): (Vec<_>, Vec<_>) =
            source.unknown().await?.into_iter().partition(|one| self.force || !one.is_unfinished);
        if !spared.is_empty() {
            output::note(&format!(
                "{} stay, because they may belong to an unfinished backup; --force includes them",
                size(&spared)
            ));
        }
        if chosen.is_empty() {
            output::note("there is nothing to remove");
            return Ok(());
        }
        let mut rows = Vec::new();
        for one in &chosen {
            if self.yes {
                source.remove(one).await?;
            }
            let Unknown { name, needed_bytes, bytes, written_ms, .. } = one;
            let object = json!({"file": name, "from_byte": needed_bytes, "bytes": bytes, "written_ms": written_ms, "removed": self.yes});
            rows.push((
                object,
                [name.clone(), needed_bytes.to_string(), DecimalBytes(*bytes).to_string(), time::format(*written_ms)],
            ));
        }
        output::list(self.place.json, ["FILE", "FROM BYTE", "SIZE", "WRITTEN"], rows)?;
        let size = size(&chosen);
        if self.yes {
            output::note(&format!("{size} were removed"));
        } else {
            output::note(&format!(
                "no listed backup describes these {size}, so their records are not counted; make sure that no manifest is still \
                 being copied here, and add --yes to remove them for good"
            ));
        }
        Ok(())
    }
}

fn size(all: &[Unknown]) -> DecimalBytes {
    DecimalBytes(all.iter().map(|one| one.bytes).sum())
}
