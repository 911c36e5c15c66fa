//! Replaces the tips of a refused command line with ones that fit this program.

use clap::{
    Command,
    error::{ContextKind, ContextValue, Error, ErrorKind},
};

pub(super) fn with_tips(mut error: Error, program: &Command, words: impl Iterator<Item = String>) -> Error {
    let mut command = program;
    for word in words {
        let Some(below) = command.find_subcommand(word) else { break };
        command = below;
    }
    let argument = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let has = |option| command.get_arguments().any(|one| one.get_long() == Some(option));
    let tip = match (error.kind(), argument.as_str()) {
        (ErrorKind::InvalidSubcommand, _) => {
            let names =
                Vec::from_iter(command.get_subcommands().filter(|one| !one.is_hide_set()).map(Command::get_name));
            format!("the commands here are {}", names.join(", "))
        }
        (ErrorKind::UnknownArgument, _) if command.has_subcommands() => {
            "options follow the whole command, as in 'tidemark topic list -b HOST:PORT'".to_owned()
        }
        (ErrorKind::UnknownArgument, "--dry-run") => "this command has no preview, and acts at once".to_owned(),
        (ErrorKind::UnknownArgument, "--yes" | "-y" | "--force") if !has("yes") => {
            format!("this command needs no confirmation{}", if has("dry-run") { "; --dry-run previews it" } else { "" })
        }
        // The usual tip would turn the option into one more name, and the command would then act on the other names.
        (ErrorKind::UnknownArgument, option) if option.trim_start_matches('-').starts_with(char::is_alphabetic) => {
            error.remove(ContextKind::Suggested);
            return error;
        }
        _ => return error,
    };
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}
