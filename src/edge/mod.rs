//! `tidemark edge`: manages the edges of a core, and reaches their services. `tidemark_link` does the work.

mod change;
mod command;
mod forward;
mod list;
mod service;

pub(crate) use command::EdgeCommand;
