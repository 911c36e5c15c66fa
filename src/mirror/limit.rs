//! `tidemark mirror limit`.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;
use tidemark_mirror::{Limit, set_limit, status};

use tidemark_assembly::byte_rate::bytes_per_second;

use super::options::Target;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror limit 500kB -b core.example:9092
  tidemark mirror limit none -b core.example:9092 --source 5L6g3nShT-eMCtK--X86sw

The limit is stored at the target and applies to each mirror process of the source cluster, also after a restart.

With --json, one object:
  {\"source_cluster\":\"abc\",\"limit\":500000}";

/// Changes the bandwidth limit of a running mirror
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SetLimit {
    /// Bytes per second, such as 500kB, 2MiB or 10Mbit; `none`; or `default` for the limit the mirror was started with
    #[arg(value_name = "RATE", value_parser = limit)]
    limit: Limit,
    #[command(flatten)]
    target: Target,
    /// The source's cluster id, as `tidemark mirror status` shows it; required if there are several sources
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    source: Option<String>,
    /// Print the result as a JSON object
    #[arg(long)]
    json: bool,
}

fn limit(text: &str) -> Result<Limit, String> {
    match text.to_ascii_lowercase().as_str() {
        "none" => Ok(Limit::Unlimited),
        "default" => Ok(Limit::Default),
        _ => bytes_per_second(text).map(Limit::BytesPerSecond),
    }
}

impl SetLimit {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let target = self.target.client().await?;
        let mut sources: BTreeSet<String> =
            status(&target, &[]).await?.into_iter().map(|status| status.copy.source.cluster_id).collect();
        sources.retain(|id| self.source.as_ref().is_none_or(|wanted| wanted == id));
        let Some(source) = sources.first().filter(|_| sources.len() == 1) else {
            let problem = match &self.source {
                Some(id) => format!("the target has no copies from cluster {id}"),
                None => format!("the target has copies from {} source clusters", sources.len()),
            };
            return Err(Failure::new(problem).next("pass a cluster id from `tidemark mirror status` with --source"));
        };
        set_limit(&target, source, self.limit).await?;
        let (value, text) = match self.limit {
            Limit::Default => (json!("default"), "use the limit that they were started with".to_owned()),
            Limit::Unlimited => (json!("none"), "have no bandwidth limit".to_owned()),
            Limit::BytesPerSecond(rate) => (json!(rate), format!("send at most {rate} bytes per second")),
        };
        Ok(output::print_line(&match self.json {
            true => json!({ "source_cluster": source, "limit": value }).to_string(),
            false => format!("mirrors of cluster {source} {text}"),
        })?)
    }
}
