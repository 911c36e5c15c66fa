//! Reads a new password. It is never an argument, because other users of the machine can see arguments.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal, Write},
    path::Path,
};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use tidemark_client::wire::Secret;
use tidemark_properties::shown_path;

use crate::failure::Failure;

const PASSWORD_BYTES_MAX: usize = 1024;

/// Reads the first line of `file` or of piped input. On a terminal, it prompts twice.
pub(crate) fn read(user: &str, file: Option<&Path>) -> Result<Secret, Failure> {
    if let Some(path) = file {
        #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
        let file =
            File::open(path).map_err(|cause| Failure::new(format!("cannot read {}: {cause}", shown_path(path))))?;
        return first_line(BufReader::new(file));
    }
    if !io::stdin().is_terminal() {
        return first_line(io::stdin().lock());
    }
    let password = prompt(&format!("New password for {user}: "))?;
    if password != prompt("Repeat the password: ")? {
        return Err(Failure::new("the two passwords differ; nothing was changed"));
    }
    Ok(password)
}

fn prompt(text: &str) -> Result<Secret, Failure> {
    let stdin = io::stdin();
    let original = tcgetattr(&stdin).map_err(Failure::new)?;
    let mut hidden = original.clone();
    hidden.local_modes = (original.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&stdin, OptionalActions::Now, &hidden).map_err(Failure::new)?;
    let _ = write!(io::stderr(), "{text}");
    let password = first_line(stdin.lock());
    tcsetattr(&stdin, OptionalActions::Now, &original).map_err(Failure::new)?;
    password
}

fn first_line(input: impl BufRead) -> Result<Secret, Failure> {
    let mut line = String::new();
    let read = input.take(2 * PASSWORD_BYTES_MAX as u64).read_line(&mut line);
    read.map_err(|cause| Failure::new(format!("cannot read the password: {cause}")))?;
    match line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        "" => {
            Err(Failure::new("the password is empty").next("type it at the prompt, pipe it in, or use --password-file"))
        }
        long if long.len() > PASSWORD_BYTES_MAX => {
            Err(Failure::new(format!("the password is longer than {PASSWORD_BYTES_MAX} bytes")))
        }
        binary if binary.contains('\0') => {
            Err(Failure::new("the password contains a zero byte").next("save it as UTF-8"))
        }
        password => Ok(password.into()),
    }
}
