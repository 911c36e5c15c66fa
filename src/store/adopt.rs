//! `tidemark store adopt`: lets a restored or copied cluster delete the objects of its original.

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin,
    wire::{
        slice::generation_folder,
        tiering::{ADOPT, ADOPT_UNCHECKED, AlterStoreRequest},
    },
};
use tidemark_messages::store_upkeep::LIST;

use crate::{connect::Bootstrap, failure::Failure, output, time};

const EXAMPLES: &str = r#"Examples:
  tidemark store adopt          names the folders
  tidemark store adopt --yes    takes them over

Never adopt in a rehearsal. After tidemark.remote.delete.delay.ms, this cluster's retention also deletes in these folders. What the original has added since stays until `tidemark store clean`. With --json:
  {"folders":["s3://plant-history/core/5c1e0d7a9b3f2468"],"adopted":true}"#;

/// Makes a restored or copied cluster the owner of its original's objects, so that retention frees them
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Adopt {
    /// Apply the change instead of only printing it
    #[arg(long)]
    yes: bool,
    /// Adopt although another cluster has used these folders since the copy was made
    #[arg(long, requires = "yes")]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Adopt {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let (_, store) = super::status::describe(&admin).await?.swap_remove(0);
        let folders = Vec::from_iter(
            store.earlier_generations.iter().map(|one| format!("{}/{}", store.url, generation_folder(*one as u64))),
        );
        let (names, adopts) = (folders.join(", "), self.yes && !folders.is_empty());
        if !folders.is_empty() {
            warn_of_unknown_records(&admin).await;
        }
        let text = if adopts {
            let action = if self.force { ADOPT_UNCHECKED } else { ADOPT };
            admin.alter_store(&AlterStoreRequest { action, ..Default::default() }).await?;
            format!("this cluster now owns {names}")
        } else if folders.is_empty() {
            "this cluster already owns all its objects".to_owned()
        } else {
            format!(
                "this cluster would delete what it does not need from {names}, once its retention has passed\nnothing was changed; add --yes if the original will never run again"
            )
        };
        Ok(output::result(self.json, &json!({ "folders": folders, "adopted": adopts }), &text)?)
    }
}

async fn warn_of_unknown_records(admin: &Admin) {
    let responses = match super::clean::survey(admin, LIST).await {
        Ok(responses) => responses,
        Err(failure) => {
            return output::note(&format!(
                "warning: the store may have records that this cluster lacks: {}",
                failure.in_one_line()
            ));
        }
    };
    for one in responses.iter().flat_map(|response| &response.expired) {
        let records = one.describe(time::now_ms());
        output::note(&format!(
            "warning: this cluster has deleted {records}, and an adoption lets them go from there too"
        ));
    }
    let unknown = Vec::from_iter(responses.iter().flat_map(|response| &response.unknown));
    for one in &unknown {
        output::note(&format!("warning: this cluster lacks {}", one.describe(time::now_ms())));
    }
    if !unknown.is_empty() {
        output::note(&format!("an adoption leaves them in the store, and {}", super::clean::advice(&unknown)));
    }
}
