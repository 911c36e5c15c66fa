//! `tidemark mirror`: one file per subcommand. The mirror itself is the crate `tidemark_mirror`.

mod adopt;
mod check;
mod command;
mod file;
mod limit;
mod options;
mod plan;
mod promote;
mod resume;
mod reverse;
mod run;
mod seek;
mod selection;
mod spinner;
mod status;
mod verify;

pub(crate) use command::MirrorCommand;
