//! `tidemark backup list` and `verify`, and the choice of one backup.

use std::path::PathBuf;

use clap::Args;
use indicatif::DecimalBytes;
use tidemark_operations::backup::Manifest;

use super::source::{Place, Source};
use crate::{failure::Failure, output, time};

#[derive(Debug, Args)]
pub(crate) struct Choice {
    #[command(flatten)]
    place: Place,
    /// The number of the backup [default: all for verify, and the newest for restore]
    #[arg(long, value_name = "N")]
    backup: Option<u32>,
    /// A file with the secret key of age for an encrypted backup. It can be repeated
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
}

pub(super) fn sentence(manifest: &Manifest, state: &str) -> String {
    let (summary, time, size) = (manifest.summary(), time::format(manifest.time_ms), DecimalBytes(manifest.bytes()));
    let slices = match manifest.tiered_partitions() {
        0 => String::new(),
        1 => " besides the slices of 1 partition".to_owned(),
        count => format!(" besides the slices of {count} partitions"),
    };
    format!(
        "backup {} of {time} is {state}: topics {}, groups {}, {size}{slices}",
        manifest.number, summary["topics"], summary["groups"]
    )
}

impl Choice {
    pub(super) async fn open(&self) -> Result<(Source, Manifest), Failure> {
        let source = self.place.open(&self.identity).await?;
        let manifest = source.manifest(self.backup).await?;
        if self.backup.is_none() && source.was_interrupted() {
            let (number, time) = (manifest.number, time::format(manifest.time_ms));
            return Err(Failure::new(format!(
                "the last attempt was interrupted, and the newest complete backup is that of {time}"
            ))
            .next(format!("add --backup {number} to use that one, or run `tidemark backup create` again")));
        }
        Ok((source, manifest))
    }

    pub(super) fn report(&self, manifest: &Manifest, state: &str) -> Result<(), Failure> {
        manifest.warnings().for_each(|warning| output::note(&warning));
        Ok(output::result(self.place.json, &manifest.summary(), &sentence(manifest, state))?)
    }
}

pub(super) async fn list(place: &Place) -> Result<(), Failure> {
    let (source, mut rows, mut result) = (place.open(&[]).await?, Vec::new(), Ok(()));
    for number in source.numbers()? {
        match source.manifest(Some(number)).await {
            Ok(one) => {
                if !one.is_complete() {
                    one.warnings().for_each(|warning| output::note(&warning));
                }
                rows.push((
                    one.summary(),
                    [
                        number.to_string(),
                        time::format(one.time_ms),
                        DecimalBytes(one.bytes()).to_string(),
                        one.cluster_id,
                    ],
                ));
            }
            Err(_) if source.has_expired(number).await => {}
            Err(error) => result = Err(error.into()),
        }
    }
    if source.was_interrupted() {
        output::note("the last attempt was interrupted, and is not listed");
    } else if rows.is_empty() {
        output::note(&format!("{} has no complete backup; `tidemark backup create` makes one", place.dir.display()));
    }
    output::list(place.json, ["BACKUP", "TIME", "SIZE", "CLUSTER"], rows)?;
    result
}

pub(super) async fn verify(choice: &Choice, is_quick: bool) -> Result<(), Failure> {
    let (mut source, _) = choice.open().await?;
    let mut result = Ok(());
    for number in choice.backup.map_or_else(|| source.numbers(), |number| Ok(vec![number]))? {
        match source.verify(number, is_quick).await {
            Ok(one) if !one.is_complete() => {
                one.warnings().for_each(|warning| output::note(&warning));
                output::note(&sentence(&one, "incomplete"));
                result = Err(Failure::already_reported());
            }
            Ok(one) if is_quick && one.tiered_partitions() > 0 => {
                one.warnings().for_each(|warning| output::note(&warning));
                let mut summary = one.summary();
                summary["slices_read"] = false.into();
                let text = sentence(&one, "partly checked") + ", which have the right sizes but were not read";
                output::result(choice.place.json, &summary, &text)?;
            }
            Ok(one) => choice.report(&one, "intact")?,
            Err(_) if choice.backup.is_none() && source.has_expired(number).await => {}
            Err(error) => {
                output::note(&error.to_string());
                result = Err(Failure::already_reported());
            }
        }
    }
    result
}
