//! `tidemark mirror seek`.

use clap::Args;
use serde_json::json;
use tidemark_mirror::{SeekOffset, seek};

use super::{
    file::failed,
    options::{Security, connect_to},
};
use crate::{address, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror seek A.orders --from a.example:9092 --to b.example:9092 --offset earliest
  tidemark mirror seek A.orders --from a.example:9092 --to b.example:9092 --partition 2 --offset 1042

The copy keeps its records, so moving back copies records a second time. A stopped copy continues. A running mirror \
resumes after 30 seconds; one that runs without transactions must be stopped first.

With --json, one line per partition:
  {\"topic\":\"A.orders\",\"partition\":2,\"next_offset\":1042}";

/// Sets the source offset at which relay mode continues a copy
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Seek {
    /// The copy
    topic: String,
    /// An offset of the source, or earliest or latest
    #[arg(long, value_parser = offset)]
    offset: SeekOffset,
    /// Only this partition
    #[arg(long, short)]
    partition: Option<i32>,
    /// Brokers of the source
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port, required = true)]
    from: Vec<String>,
    /// Brokers of the target
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port, required = true)]
    #[arg(short = 'b', alias = "bootstrap")]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    /// One JSON object per partition and line
    #[arg(long)]
    json: bool,
}

impl Seek {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let source = connect_to(self.security.source(self.from), "--from").await?;
        let target = connect_to(self.security.target(self.to), "--to").await?;
        let topic = self.topic;
        for (partition, offset) in seek(&source, &target, &topic, self.partition, self.offset).await.map_err(failed)? {
            let object = json!({ "topic": topic, "partition": partition, "next_offset": offset });
            output::result(self.json, &object, &format!("{topic}-{partition} continues at source offset {offset}"))?;
        }
        Ok(())
    }
}

fn offset(text: &str) -> Result<SeekOffset, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "earliest" => Ok(SeekOffset::Earliest),
        "latest" => Ok(SeekOffset::Latest),
        number => number.parse().map(SeekOffset::At).map_err(|_| "write a number, earliest or latest"),
    }
}
