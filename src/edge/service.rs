//! `tidemark edge service`.

use std::collections::BTreeMap;

use clap::Subcommand;
use serde_json::json;
use tidemark_link::{Change, EdgeState, Overview, Rule};

use super::command::Shared;
use crate::{failure::Failure, output};

const SET_EXAMPLES: &str = "\
Examples:
  tidemark edge service set ocr --providers plant-7,plant-8 --consumers 'plant-*'
  tidemark edge service set erp --providers core --consumers plant-7

A provider needs --expose NAME=HOST:PORT, and a consumer --import NAME=HOST:PORT. The rule replaces the earlier one, and \
ends the streams that it no longer allows. With --json:
  {\"service\":\"ocr\",\"exposed_by\":[\"plant-7\"],\"providers\":[\"plant-7\",\"plant-8\"],\"consumers\":[\"plant-*\"]}";

const LIST_EXAMPLES: &str = "\
Examples:
  tidemark edge service list

With --json, a line per name:
  {\"service\":\"ocr\",\"exposed_by\":[\"plant-7\"],\"providers\":[\"plant-7\",\"plant-8\"],\"consumers\":[\"plant-*\"]}";

const DELETE_EXAMPLES: &str = "\
Examples:
  tidemark edge service delete ocr

With --json:
  {\"service\":\"ocr\",\"removed\":true}";

#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Sets who provides a service, and which edges may use it
    #[command(after_help = SET_EXAMPLES)]
    Set {
        /// The name of the service
        name: String,
        /// The sites that share its load: edges, `core`, or beginnings such as 'plant-*'
        #[arg(long, value_name = "SITE,…", value_delimiter = ',', required = true)]
        providers: Vec<String>,
        /// The edges that may use it; the core always may
        #[arg(long, value_name = "EDGE,…", value_delimiter = ',')]
        consumers: Vec<String>,
        #[command(flatten)]
        shared: Shared,
    },
    /// Lists the rules, and the services that connected sites expose
    #[command(after_help = LIST_EXAMPLES)]
    List(Shared),
    /// Deletes the rule for a service
    #[command(after_help = DELETE_EXAMPLES)]
    Delete {
        /// The name of the service
        name: String,
        #[command(flatten)]
        shared: Shared,
    },
}

impl ServiceCommand {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(shared) => print(&shared, &shared.core().await?, None),
            Self::Set { name, providers, consumers, shared } => {
                let sites = [&providers[..], &consumers].concat();
                let overview = shared.change(Change::Rule(name.clone(), Some(Rule { providers, consumers }))).await?;
                let is_known = |site: &str| {
                    site == "core" || site.ends_with('*') || overview.edges.iter().any(|edge| edge.name == site)
                };
                for site in sites.iter().filter(|site| !is_known(site)) {
                    output::note(&format!("the core has no edge named {site} yet"));
                }
                print(&shared, &overview, Some(&name))
            }
            Self::Delete { name, shared } => {
                shared.change(Change::Rule(name.clone(), None)).await?;
                Ok(output::result(
                    shared.json,
                    &json!({ "service": name, "removed": true }),
                    &format!("the rule for {name} is removed"),
                )?)
            }
        }
    }
}

fn print(shared: &Shared, overview: &Overview, only: Option<&str>) -> Result<(), Failure> {
    let mut services: BTreeMap<&str, [Vec<String>; 3]> = BTreeMap::new();
    for (name, rule) in &overview.rules {
        services.insert(name, [Vec::new(), rule.providers.clone(), rule.consumers.clone()]);
    }
    let online = overview.edges.iter().filter(|edge| edge.state == EdgeState::Online);
    for (site, names) in
        [("core", &overview.services)].into_iter().chain(online.map(|edge| (edge.name.as_str(), &edge.services)))
    {
        names.iter().for_each(|name| services.entry(name).or_default()[0].push(site.to_owned()));
    }
    if services.is_empty() && !shared.json {
        output::note("no services; `tidemark server --expose NAME=HOST:PORT` offers one");
    }
    let items = services.iter().filter(|(name, _)| only.is_none_or(|only| only == **name)).map(|(name, lists)| {
        let object = json!({ "service": name, "exposed_by": lists[0], "providers": lists[1], "consumers": lists[2] });
        let [exposed, providers, consumers] =
            lists.each_ref().map(|sites| if sites.is_empty() { "-".to_owned() } else { sites.join(",") });
        (object, [(*name).to_owned(), exposed, providers, consumers])
    });
    Ok(output::list(shared.json, ["SERVICE", "EXPOSED BY", "PROVIDERS", "CONSUMERS"], items)?)
}
