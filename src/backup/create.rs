//! `tidemark backup create`.

use std::num::NonZeroUsize;

use clap::Args;
use indicatif::DecimalBytes;
use tidemark_client::Client;
use tidemark_operations::backup::{self, CreateOptions, Created, Recipients};
use tidemark_store::SharedStore;

use super::{keys, meter::Meter, read::sentence, source::Place};
use crate::{connect::Bootstrap, failure::Failure, output};

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    place: Place,
    /// Keep only this many backups [default: all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Only say which backups and records --keep would delete
    #[arg(long)]
    dry_run: bool,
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
    pub(super) async fn run(self) -> Result<(), Failure> {
        let recipients = keys::recipients(&self.encrypt_to)?;
        let store = self.place.url(!self.encrypt_to.is_empty())?.map(|url| self.place.store.open(&url)).transpose()?;
        let client = self.bootstrap.client().await?;
        if self.dry_run {
            return self.plan(&client, store, recipients).await;
        }
        let Created { manifest, copied_bytes, notes } = self.create(&client, store, recipients).await?;
        notes.iter().for_each(|note| output::note(note));
        let mut summary = manifest.summary();
        summary["copied_bytes"] = copied_bytes.into();
        let state = if manifest.is_complete() { "complete" } else { "incomplete" };
        let text = format!("{}; {} were copied", sentence(&manifest, state), DecimalBytes(copied_bytes));
        let printed = output::result(self.place.json, &summary, &text);
        if !manifest.is_complete() {
            return Err(Failure::new(format!("backup {} can be restored, but lacks the records named above", manifest.number))
                .next("`tidemark cluster status --check` shows the cause, and a later backup copies them once they can be read"));
        }
        Ok(printed?)
    }

    fn keep(&self) -> usize {
        self.keep.map_or(usize::MAX, Into::into)
    }

    async fn create(
        &self,
        client: &Client,
        store: Option<SharedStore>,
        recipients: Recipients,
    ) -> Result<Created, Failure> {
        let meter = Meter::new(None);
        let options = CreateOptions {
            keep: self.keep(),
            trusts_files: self.quick,
            store_wait: self.place.store.wait(),
            progress: &|step, bytes| meter.add(step, bytes),
            notify: &output::note,
        };
        Ok(match store {
            Some(store) => backup::create_in_store_with(client, store, recipients, options).await?,
            None => backup::create_with(client, &self.place.dir, options).await?,
        })
    }

    async fn plan(&self, client: &Client, store: Option<SharedStore>, recipients: Recipients) -> Result<(), Failure> {
        let expiry = match store {
            Some(store) => backup::plan_in_store(client, store, recipients, self.keep()).await?,
            None => backup::plan(client, &self.place.dir, self.keep()).await?,
        };
        let sentences = expiry.sentences("would delete").join("\n");
        let text = if sentences.is_empty() { "no listed backup would be deleted" } else { &sentences };
        Ok(output::result(self.place.json, &expiry.summary(), text)?)
    }
}
