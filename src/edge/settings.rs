//! `tidemark edge settings`: the documents that `edge apply` has stored.

use clap::{Args, Subcommand};
use serde_json::json;
use tidemark_link::settings::{SettingsChange, StoredDocument};

use super::{
    apply::{Rollout, lines_of, named, selector, tally},
    command::Shared,
};
use crate::{failure::Failure, output};

const LIST_EXAMPLES: &str = "\
Examples:
  tidemark edge settings list

With --json, a line per document:
  {\"document\":\"bakeries\",\"revision\":1,\"select\":{\"kind\":[\"bakery\"]},\"first_sites\":null,\"sites\":{\"plant-7\":\"applied\"}}";

const DESCRIBE_EXAMPLES: &str = "\
Examples:
  tidemark edge settings describe bakeries

With --json:
  {\"select\":{\"kind\":[\"bakery\"]},\"settings\":{\"topics.sensors\":{\"retention.ms\":\"2592000000\"}}}";

const ROLLBACK_EXAMPLES: &str = "\
Examples:
  tidemark edge settings rollback bakeries --yes
  tidemark edge settings rollback bakeries --to 3 --yes

A rollback right after another one needs --to, because it would bring back what the first has removed. With --json:
  {\"document\":\"bakeries\",\"revision\":2,\"committed\":true,\"changes\":[\"- [topics.sensors]\"],\"first_sites\":null,\"sites\":{\"plant-7\":\"none\"}}";

const HISTORY_EXAMPLES: &str = "\
Examples:
  tidemark edge settings history bakeries

The core keeps the last 20 versions. `rollback --to REVISION` without --yes shows how one differs. With --json, a line for each:
  {\"revision\":1,\"document\":{\"select\":{},\"settings\":{}},\"at_ms\":1790000000000,\"principal\":\"User:admin\",\"is_rollback\":false,\"is_partial\":false}";

const DELETE_EXAMPLES: &str = "\
Examples:
  tidemark edge settings delete bakeries --yes

Its routes are removed, its values become what they were before, and its topics stay. With --json:
  {\"document\":\"bakeries\",\"revision\":2,\"committed\":true,\"changes\":[\"- [topics.sensors]\"],\"first_sites\":null,\"sites\":{\"plant-7\":\"none\"}}";

#[derive(Debug, Subcommand)]
pub(crate) enum SettingsCommand {
    /// Lists the documents with the states of their sites
    #[command(after_help = LIST_EXAMPLES)]
    List(Shared),
    /// Prints the values of a document
    #[command(after_help = DESCRIBE_EXAMPLES)]
    Describe(Named<Shared>),
    /// Takes the last change of a document back
    #[command(after_help = ROLLBACK_EXAMPLES)]
    Rollback {
        #[command(flatten)]
        named: Named<Rollout>,
        /// Return to this version
        #[arg(long, value_name = "REVISION")]
        to: Option<u64>,
    },
    /// Lists the versions of a document
    #[command(after_help = HISTORY_EXAMPLES)]
    History(Named<Shared>),
    /// Deletes a document
    #[command(after_help = DELETE_EXAMPLES)]
    Delete(Named<Rollout>),
}

#[derive(Debug, Args)]
pub(crate) struct Named<T: Args> {
    /// The name of the document
    name: String,
    #[command(flatten)]
    options: T,
}

impl SettingsCommand {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(shared) => list(&shared).await,
            Self::Describe(Named { name, options }) => {
                let document = options
                    .operator()
                    .await?
                    .documents()
                    .await?
                    .remove(&name)
                    .and_then(|stored| stored.current)
                    .ok_or_else(|| missing(&name))?;
                Ok(output::result(
                    options.json,
                    &json!(document),
                    &Vec::from_iter(lines_of(Some(&document))).join("\n"),
                )?)
            }
            Self::Rollback { named: Named { name, options }, to } => {
                options.run(name, to.map_or(SettingsChange::RollBack, SettingsChange::Return)).await
            }
            Self::History(Named { name, options }) => history(&name, &options).await,
            Self::Delete(Named { name, options }) => options.run(name, SettingsChange::Remove).await,
        }
    }
}

fn missing(name: &str) -> Failure {
    Failure::new(format!("there is no document {name}")).next("`tidemark edge settings list` shows them")
}

async fn history(name: &str, shared: &Shared) -> Result<(), Failure> {
    let versions = Some(shared.operator().await?.history(name).await?)
        .filter(|all| !all.is_empty())
        .ok_or_else(|| missing(name))?;
    let rows = versions.iter().enumerate().map(|(place, one)| {
        let same = versions[..place].iter().find(|earlier| earlier.document == one.document);
        let content = match (&one.document, same) {
            (None, _) => "removed".to_owned(),
            (_, Some(earlier)) => format!("as revision {}", earlier.revision),
            (Some(document), None) => named(document.settings.keys()),
        };
        let [at, by] =
            [one.at_ms.map(crate::time::format), one.principal.clone()].map(|text| text.unwrap_or("-".to_owned()));
        (
            json!(one),
            [
                one.revision.to_string(),
                at,
                by,
                [
                    content.as_str(),
                    if one.is_rollback { ", by a rollback" } else { "" },
                    if one.is_partial { ", only at its first sites" } else { "" },
                ]
                .concat(),
            ],
        )
    });
    Ok(output::list(shared.json, ["REVISION", "TIME", "BY", "CONTENT"], rows)?)
}

async fn list(shared: &Shared) -> Result<(), Failure> {
    let (sites, mut documents) = (shared.core().await?.sites, shared.operator().await?.documents().await?);
    documents.retain(|_, stored| stored.current.is_some() || stored.first_sites.is_some());
    let item = |(name, StoredDocument { revision, current, first_sites, .. }): (&String, &StoredDocument)| {
        let own = sites.iter().filter(|(site, own)| {
            first_sites.as_ref().map_or(own.documents.contains(name), |first| first.contains(*site))
        });
        let (select, states) =
            (current.as_ref().map(|own| &own.select), own.clone().map(|(site, own)| (site.clone(), json!(own.state))));
        let object = json!({ "document": name, "revision": revision, "select": select, "first_sites": first_sites, "sites": serde_json::Map::from_iter(states) });
        let first = first_sites.as_ref().map(|first| {
            format!("; the others wait for {}", if first.is_empty() { "the core".to_owned() } else { named(first) })
        });
        (
            object,
            [
                name.clone(),
                revision.to_string(),
                select.map_or("-".to_owned(), selector),
                tally(own.map(|(_, own)| own)) + &first.unwrap_or_default(),
            ],
        )
    };
    output::list(shared.json, ["DOCUMENT", "REVISION", "SELECT", "SITES"], documents.iter().map(item))?;
    if documents.values().any(|stored| stored.first_sites.is_some()) && !shared.json {
        output::note(
            "a change waits until its first sites are online and work with it; apply its file with another --first or with --all, or roll it back",
        );
    } else if documents.is_empty() && !shared.json {
        output::note("no documents; `tidemark edge apply FILE --yes` stores one");
    }
    Ok(())
}
