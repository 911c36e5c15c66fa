//! `tidemark table list`.

use clap::Args;
use tidemark_messages::table::DescribedTable;
use tidemark_operations::table;

use super::command::failed;
use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark table list

The lag is the number of committed offsets that the table has not read yet. The problems follow the list, and \
`tidemark cluster losses` has the records that a table will never get.

With --json, a line per table:
  {\"table\":\"sensors\",\"from\":\"*.sensors\",\"to\":\"s3://lake/sensors\",\"every_ms\":300000,\"keep_snapshots_ms\":86400000,\
\"schemas_topic\":null,\"creator\":\"User:alice\",\"broker\":1,\"topics\":2,\"rows\":1500,\"files\":3,\"bytes\":20480,\
\"updated_ms\":1790000000000,\"lag\":12,\"lag_ms\":40000,\"problems\":[],\"notes\":[]}";

/// Lists the tables with their rows, lag, files and problems
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let tables = table::describe(&self.bootstrap.client().await?.admin(), false).await.map_err(failed)?;
        let item = |table: &DescribedTable| {
            let object = table::to_json(table);
            let [name, from, to, rows, lag, files] =
                ["table", "from", "to", "rows", "lag", "files"].map(|member| output::cell(&object[member]));
            (object, [name, from, to, rows, lag, files, table.problems.len().to_string()])
        };
        let headings = ["TABLE", "FROM", "TO", "ROWS", "LAG", "FILES", "PROBLEMS"];
        output::list(self.json, headings, tables.iter().map(item))?;
        if self.json {
            return Ok(());
        } else if tables.is_empty() {
            output::note(
                "there are no tables that you may see; `tidemark table create NAME --from TOPIC --to URL` adds one",
            );
        }
        for table in &tables {
            for remark in table.problems.iter().chain(&table.notes) {
                output::print_line(&format!("{}: {remark}", table.name).replace(char::is_control, "\u{fffd}"))?;
            }
        }
        Ok(())
    }
}
