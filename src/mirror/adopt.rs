//! `tidemark mirror adopt`.

use clap::Args;
use serde_json::json;
use tidemark_mirror::{Adoption, adopt};

use super::file::{FileArgs, failed, load};
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror adopt mm2.properties && tidemark mirror run mm2.properties

Stop all MirrorMaker 2 processes first. Records that they copied after they last stored their offsets are found and not \
copied again. Partitions that already have a position are left alone, so the command can be repeated.

With --json, one line per partition:
  {\"flow\":\"A->B\",\"topic\":\"A.t\",\"partition\":0,\"stored_offset\":900,\"next_offset\":1000}";

/// Takes over the positions of a stopped MirrorMaker 2
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Adopt {
    #[command(flatten)]
    file: FileArgs,
    /// Use MirrorMaker 2's stored offset where a copy has records that are not in its source
    #[arg(long)]
    trust_stored_offsets: bool,
    /// One JSON object per partition and line
    #[arg(long)]
    json: bool,
}

impl Adopt {
    pub(super) async fn run(self) -> Result<(), Failure> {
        for config in load(&self.file.path, &self.file.clusters)?.flows {
            let flow = config.name();
            let progress = |copy: &str| output::note(&format!("flow {flow}: finding the end of {copy}"));
            let adoptions = adopt(&config, self.trust_stored_offsets, progress).await.map_err(failed)?;
            for Adoption { copy, partition, stored_offset, next_offset } in &adoptions {
                let object = json!({
                    "flow": flow,
                    "topic": copy,
                    "partition": partition,
                    "stored_offset": stored_offset,
                    "next_offset": next_offset,
                });
                let stored = stored_offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
                let text = format!(
                    "{copy}-{partition} continues at source offset {next_offset} (MirrorMaker 2 stored {stored})"
                );
                output::result(self.json, &object, &text)?;
            }
            output::note(&format!("flow {flow}: partitions adopted: {}", adoptions.len()));
        }
        output::note(&format!("next: tidemark mirror run {}", self.file.path.display()));
        Ok(())
    }
}
