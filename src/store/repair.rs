//! `tidemark store repair`: uploads damaged slices again while a disk has their records.

use clap::Args;
use serde_json::json;
use tidemark_messages::store_upkeep::REPAIR;

use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = r#"Examples:
  tidemark store repair

Each broker downloads the slices whose records it still has. `tidemark backup verify` also reads the others. With --json:
  {"checked":120,"repaired":1,"waiting":0}"#;

/// Uploads missing and damaged slices again, as far as the disks still have their records
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Repair {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Repair {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        super::status::describe(&admin).await?;
        output::note("the brokers are reading their slices, which takes as long as a download of their disks");
        let responses = super::clean::survey(&admin, REPAIR).await?;
        let checked: i64 = responses.iter().map(|one| one.checked).sum();
        let repaired: i64 = responses.iter().map(|one| one.repaired).sum();
        let waiting: i64 = responses.iter().map(|one| one.waiting).sum();
        for broker in admin.fenced_brokers().await? {
            output::note(&format!(
                "warning: broker {} does not run, and may have the records of other slices",
                broker.id
            ));
        }
        let text = format!("slices read: {checked}, uploaded again: {repaired}");
        output::result(self.json, &json!({"checked": checked, "repaired": repaired, "waiting": waiting}), &text)?;
        match waiting {
            0 => Ok(()),
            _ => Err(Failure::new(format!("the number of slices that are still damaged is {waiting}"))
                .next("`tidemark store status` names the records that no disk has")),
        }
    }
}
