//! Keeps a key or a password that was passed in the wrong place out of the errors about the command line.

use std::path::Path;

use clap::error::{ContextKind, ContextValue, Error};
use tidemark_link::Token;
use tidemark_properties::{has_pem, shown_path};

pub(crate) fn without_secrets(mut error: Error) -> Error {
    let text = |error: &Error, kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let names_file = text(&error, ContextKind::InvalidArg).ends_with("<FILE>");
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand] {
        let value = text(&error, kind);
        let shown = match kind {
            _ if has_pem(&value) => "[PEM text]".into(),
            _ if value.contains(Token::PREFIX) => "[a token]".into(),
            ContextKind::InvalidValue if names_file => shown_path(Path::new(&value)),
            _ => continue,
        };
        if shown != value {
            error.insert(kind, ContextValue::String(shown.into_owned()));
            // A tip repeats the argument.
            error.remove(ContextKind::Suggested);
        }
    }
    error
}
