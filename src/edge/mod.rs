//! `tidemark edge`: manages the edges of a core, and reaches their services. `tidemark_link` does the work.

mod apply;
mod change;
mod command;
mod deletions;
mod document;
mod forward;
mod list;
mod logins;
mod logs;
mod recovery;
mod service;
mod settings;

pub(crate) use command::EdgeCommand;
