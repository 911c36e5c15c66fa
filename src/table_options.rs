//! Reads the keys of a table in a file as the options of a command, so that both have the same names and checks.

use clap::{Args, Command};

/// Returns the cause without the dashes of the command line.
pub(crate) fn parse<T: Args>(arguments: impl IntoIterator<Item = String>) -> Result<T, String> {
    let matches = T::augment_args(Command::new("")).no_binary_name(true).try_get_matches_from(arguments);
    matches.and_then(|matches| T::from_arg_matches(&matches)).map_err(|error| {
        let text = error.to_string().replace("error: ", "").replace("--", "");
        text.split("\n\n").next().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
    })
}
