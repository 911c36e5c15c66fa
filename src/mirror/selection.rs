//! The options that select topics and name their copies.

use clap::Args;
use tidemark_assembly::mirror_options::selection;
use tidemark_mirror::Selection;

use crate::failure::Failure;

/// Which topics are mirrored.
#[derive(Debug, Clone, Args)]
pub(super) struct Topics {
    /// Regular expressions that match whole topic names
    #[arg(long, short, value_name = "REGEX,…", value_delimiter = ',', required = true)]
    topics: Vec<String>,
    /// The prefix for the names of the copies
    #[arg(long, value_name = "PREFIX", default_value = "")]
    prefix: String,
}

impl Topics {
    pub fn selection(&self) -> Result<Selection, Failure> {
        selection(&self.topics, &self.prefix)
    }
}
