//! `tidemark backup create`.

use std::num::NonZeroUsize;

use clap::Args;
use indicatif::DecimalBytes;
use tidemark_operations::backup::{self, Created};

use super::{keys, meter::Meter, read::sentence, source::Place};
use crate::{connect::Bootstrap, failure::Failure, output};

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    place: Place,
    /// Keep only this many backups [default: all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Check only the sizes of the files that the last backup has left, instead of reading them. A URL or
    /// --encrypt-to implies this
    #[arg(long)]
    quick: bool,
    /// Encrypt to this public key of age, or to those in this file. It can be repeated
    #[arg(long, value_name = "KEY")]
    encrypt_to: Vec<String>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Create {
    async fn create(&self) -> Result<Created, Failure> {
        let recipients = keys::recipients(&self.encrypt_to)?;
        let store = self.place.url(!self.encrypt_to.is_empty())?.map(|url| self.place.store.open(&url)).transpose()?;
        let (client, keep, meter) =
            (self.bootstrap.client().await?, self.keep.map_or(usize::MAX, Into::into), Meter::new(None));
        let progress = |step, bytes| meter.add(step, bytes);
        Ok(match store {
            Some(store) => backup::create_in_store(&client, store, keep, recipients, &progress).await?,
            None => backup::create(&client, &self.place.dir, keep, self.quick, &progress).await?,
        })
    }

    pub(super) async fn run(self) -> Result<(), Failure> {
        let Created { manifest, copied_bytes, notes } = self.create().await?;
        notes.iter().for_each(|note| output::note(note));
        let mut summary = manifest.summary();
        summary["copied_bytes"] = copied_bytes.into();
        Ok(output::result(
            self.place.json,
            &summary,
            &format!("{}; {} were copied", sentence(&manifest, "complete"), DecimalBytes(copied_bytes)),
        )?)
    }
}
