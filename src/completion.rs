//! `tidemark completion`. Topic and group names are not completed, because that would need a request on each key press.

use std::io::Write;

use clap::{Args, ValueEnum};
use clap_complete::{aot, generate};

use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  source <(tidemark completion bash)                                     add it to ~/.bashrc to keep it
  tidemark completion zsh > \"${fpath[1]}/_tidemark\"                      for every new zsh
  tidemark completion fish > ~/.config/fish/completions/tidemark.fish    for every fish";

/// Prints a shell completion script
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Completion {
    /// The shell
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl Completion {
    pub(crate) fn run(&self, mut program: clap::Command) -> Result<(), Failure> {
        let shell = match self.shell {
            Shell::Bash => aot::Shell::Bash,
            Shell::Zsh => aot::Shell::Zsh,
            Shell::Fish => aot::Shell::Fish,
        };
        // The generator panics on write errors such as a closed pipe, so it writes to a buffer.
        let mut script = Vec::new();
        generate(shell, &mut program, "tidemark", &mut script);
        let mut out = output::stdout();
        out.write_all(&script)?;
        Ok(out.flush()?)
    }
}
