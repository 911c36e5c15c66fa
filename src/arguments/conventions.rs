//! Gives every command the spellings that follow from its name and its options.

use clap::{Arg, ArgAction, Command, CommandFactory, Error, FromArgMatches};

use super::{examples::lay_out, secrets::without_secrets, tips::with_tips};
use crate::command::Cli;

/// Each verb, and the other word that is accepted for it. Some commands were released with that word.
pub(super) const VERBS: [(&str, &str); 4] =
    [("create", "add"), ("describe", "show"), ("set", "alter"), ("delete", "remove")];

/// Commands with a name of their own, and the verbs that mean them unless another command has that name.
const NEAREST: [(&str, &[&str]); 4] = [
    ("status", &["describe", "show", "list"]),
    ("get", &["describe", "show", "list"]),
    ("unset", &["delete", "remove"]),
    ("allow", &["create", "add"]),
];

fn with_spellings(mut command: Command) -> Command {
    if let Some((_, other)) = VERBS.iter().find(|(verb, _)| *verb == command.get_name()) {
        command = command.alias(other);
    }
    if command.get_arguments().any(|option| option.get_long() == Some("yes")) {
        let preview = Arg::new("dry_run").long("dry-run").action(ArgAction::SetTrue).conflicts_with("yes");
        command =
            command.mut_arg("yes", |yes| yes.short('y')).arg(preview.help("Only print the change, as without --yes"));
    }
    let command = command.mut_subcommands(with_spellings);
    let mut unused =
        Vec::from_iter(NEAREST.iter().flat_map(|(name, verbs)| verbs.iter().map(move |verb| (*name, *verb))));
    unused.retain(|(_, verb)| command.find_subcommand(verb).is_none());
    command.mut_subcommands(|below| {
        let verbs = Vec::from_iter(unused.iter().filter(|(name, _)| *name == below.get_name()).map(|(_, verb)| *verb));
        below.aliases(verbs)
    })
}

fn with_examples(command: Command) -> Command {
    match command.get_after_help().map(|text| lay_out(&text.to_string())) {
        Some(text) => command.after_help(text),
        None => command,
    }
    .mut_subcommands(with_examples)
}

/// Returns all commands as the help shows them.
pub(crate) fn with_help() -> Command {
    with_examples(with_spellings(Cli::command()))
}

/// Parses the arguments of the process. The error may be the help, which is only laid out then.
pub(crate) fn parse() -> Result<Cli, Error> {
    let matches = with_spellings(Cli::command()).try_get_matches().or_else(|error| match error.kind() {
        clap::error::ErrorKind::DisplayHelp | clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            with_help().try_get_matches()
        }
        _ => {
            let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
            Err(with_tips(error, &with_spellings(Cli::command()), words))
        }
    });
    matches.and_then(|mut matches| Cli::from_arg_matches_mut(&mut matches)).map_err(without_secrets)
}
