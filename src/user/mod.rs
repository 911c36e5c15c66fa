//! `tidemark user`: users who log in with a password. `password` reads it from a terminal, a pipe or a file.

mod command;
mod password;

pub(crate) use command::{UserCommand, user_name};
pub(crate) use password::read as read_password;
