//! `tidemark produce`.
//!
//! A thread decodes the text (`encoding`), splits it (`input`) and parses records (`line`, `json_line`, `csv`). Concurrently,
//! `command` sends them and `deliveries` tracks the acknowledgements. `retention` warns about records that will expire
//! at once.

mod command;
mod csv;
mod deliveries;
mod encoding;
mod input;
mod json_line;
mod line;
mod retention;

pub(crate) use command::Produce;
