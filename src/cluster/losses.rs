//! `tidemark cluster losses` and `tidemark cluster acknowledge`.

use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use tidemark_client::{Admin, wire::health::Loss};

use super::target::Target;
use crate::{failure::Failure, output, time};

const LOSSES_EXAMPLES: &str = "\
Examples:
  tidemark cluster losses
  tidemark cluster losses --edge plant-7

`records` counts only the offsets that are known to be lost. With --json, a line per loss:
  {\"loss\":\"3fa9c1d2\",\"edge\":\"plant-7\",\"at_ms\":1790000000000,\"records\":100,\"message\":\"…\"}";

const ACKNOWLEDGE_EXAMPLES: &str = "\
Examples:
  tidemark cluster acknowledge 3fa9c1d2
  tidemark cluster acknowledge --edge plant-7
  tidemark cluster acknowledge --all

An acknowledgement in the core also reaches the edge. A loss that grows is reported again. With --json, a line per loss:
  {\"loss\":\"3fa9c1d2\",\"edge\":\"plant-7\",\"at_ms\":1790000000000,\"records\":100,\"message\":\"…\"}";

/// Lists the losses of this cluster and its edges that nobody has acknowledged
#[derive(Debug, Args)]
#[command(after_help = LOSSES_EXAMPLES)]
pub(crate) struct Losses {
    /// Only the losses of this edge
    #[arg(long, value_name = "NAME")]
    edge: Option<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

/// Confirms that you have seen losses, so that they no longer count as problems
#[derive(Debug, Args)]
#[command(after_help = ACKNOWLEDGE_EXAMPLES, group = ArgGroup::new("which").required(true).args(["codes", "all", "edge"]))]
pub(crate) struct Acknowledge {
    /// The losses, as `tidemark cluster losses` names them
    #[arg(value_name = "LOSS")]
    codes: Vec<String>,
    /// All losses
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    losses: Losses,
}

fn line(loss: &Loss) -> Value {
    let (edge, at_ms) = (Some(&loss.site).filter(|site| !site.is_empty()), Some(loss.at_ms).filter(|ms| *ms > 0));
    json!({ "loss": loss.code(), "edge": edge, "at_ms": at_ms, "records": loss.records, "message": loss.message })
}

impl Losses {
    async fn list(&self) -> Result<(Admin, Vec<Loss>), Failure> {
        let admin = self.target.client().await?.admin();
        let mut losses = admin.list_losses().await?;
        losses.retain(|loss| self.edge.as_ref().is_none_or(|edge| loss.edge() == edge || loss.site == *edge));
        if losses.is_empty() && !self.json {
            let of_edge = self.edge.as_ref().map(|edge| format!(" of an edge named {edge}")).unwrap_or_default();
            output::note(&format!("no loss{of_edge} waits for an acknowledgement"));
        }
        Ok((admin, losses))
    }

    pub(super) async fn run(self) -> Result<(), Failure> {
        let (_, losses) = self.list().await?;
        let found = |loss: &Loss| if loss.at_ms > 0 { time::format(loss.at_ms) } else { "-".to_owned() };
        let rows = losses.iter().map(|loss| (line(loss), [loss.code(), found(loss), loss.describe()]));
        Ok(output::list(self.json, ["LOSS", "FOUND", "WHAT"], rows)?)
    }
}

impl Acknowledge {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (admin, mut losses) = self.losses.list().await?;
        let changed = |code: &str| {
            Failure::new(format!("there is no loss {code}; it is acknowledged, or it has grown and has another name"))
                .next("`tidemark cluster losses` lists the current ones")
        };
        if let Some(unknown) =
            self.codes.iter().find(|code| losses.iter().all(|loss| !loss.code().eq_ignore_ascii_case(code)))
        {
            return Err(changed(unknown));
        }
        losses.retain(|loss| {
            self.codes.is_empty() || self.codes.iter().any(|code| loss.code().eq_ignore_ascii_case(code))
        });
        let (done, mut result): (Vec<_>, _) =
            (admin.acknowledge_losses(&losses).await?.iter().map(Loss::code).collect(), Ok(()));
        for loss in &losses {
            match done.contains(&loss.code()) {
                true => output::result(
                    self.losses.json,
                    &line(loss),
                    &format!("acknowledged {}: {}", loss.code(), loss.describe()),
                )?,
                false => result = Err(changed(&loss.code())),
            }
        }
        result
    }
}
