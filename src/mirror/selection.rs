//! The options that select topics and name their copies.

use clap::Args;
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

/// Compiles the topic patterns.
pub(crate) fn selection(topics: &[String], prefix: &str) -> Result<Selection, Failure> {
    let selection = Selection::new(topics, prefix);
    selection
        .map_err(|error| Failure::new(error).next("write `sensors[.].*`, or several with commas: `sensors,events`"))
}

/// Checks that a mirror can have a state topic of its own.
pub(crate) fn check_own_state(prefix: &str, only_relays: bool) -> Result<(), Failure> {
    match (prefix.ends_with('.'), only_relays) {
        (true, false) => Ok(()),
        (false, _) => {
            Err(Failure::new("a state topic of its own needs a prefix that ends with a dot, such as plant-7."))
        }
        (_, true) => Err(Failure::new("only exact mode has the option of a state topic of its own")),
    }
}
